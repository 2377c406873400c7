package replica

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Admit waits until the node serves and admission control lets another operation of a host start.
func (r *Replica) Admit(ctx context.Context, key string) (*admission.Pass, error) {
	if _, err := r.core.WaitReady(ctx, key); err != nil {
		return nil, err
	}
	return r.gate.Enter(ctx, key)
}

// AdmitBytes waits until a host's write of so many bytes may start; see admission.BulkGate. It comes before Admit, so
// that a waiting write holds no slot.
func (r *Replica) AdmitBytes(ctx context.Context, key string, bytes int) (leave func(), err error) {
	leave, err = r.bulk.Enter(ctx, key, bytes)
	if err != nil {
		return nil, err
	}
	if err := r.core.CheckBacklog(key, bytes); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// RunOnShard starts an operation on a key's shard and waits for its result. It cancels the operation when
// ctx ends.
func (r *Replica) RunOnShard(ctx context.Context, key string, start func(shard *register.Shard, now register.Now, token uint64)) (register.Result, error) {
	return r.runOnDriver(ctx, r.Driver(key), key, start)
}

// runOnDriver is RunOnShard for a given shard.
func (r *Replica) runOnDriver(ctx context.Context, d *Driver, key string, start func(shard *register.Shard, now register.Now, token uint64)) (register.Result, error) {
	r.core.Activity.RecordKey(key)
	token, result, begun := d.beginContext(ctx, start)
	if !begun {
		return register.Result{}, backend.WithContextError(ctx, r.resultError(key, &register.Result{Outcome: register.NoQuorum}, nil))
	}
	select {
	case res := <-result: // may be a timeout, which the shard can notice before ctx does
		return res, backend.WithContextError(ctx, r.resultError(key, &res, nil))
	case <-ctx.Done():
		d.Apply(func(shard *register.Shard, now register.Now) { shard.Cancel(now, token) })
		select {
		case res := <-result:
			return res, backend.WithContextError(ctx, r.resultError(key, &res, nil))
		case <-r.core.Done():
		}
	case <-r.core.Done():
	}
	select { // the operation may have finished just before the node stopped
	case res := <-result:
		return res, r.resultError(key, &res, nil)
	default:
	}
	return register.Result{}, backend.Errorf(backend.Closed, key, "this node stopped while the operation was in progress")
}

// resultError converts a result to a backend.Error. It returns nil for success.
func (r *Replica) resultError(key string, res *register.Result, cause error) error {
	if res.Outcome == register.Done {
		return nil
	}
	e := &backend.Error{Key: key, Answered: res.Answered, Owners: res.Owners, Cause: cause}
	switch res.Outcome {
	case register.Refused:
		e.Code, e.Answered, e.Owners, e.Index = backend.Conflict, 0, 0, res.Index
		e.Message = "the key's modify index does not match the condition; read the key again before retrying"
		if res.Index == 0 {
			e.Message = "the key does not exist, but the condition requires a modify index"
		}
	case register.NoQuorum:
		e.Code, e.Message = backend.NoQuorum, "too few owners of the key answered in time"+r.core.DamageNote(key)+"; "+phrase.NothingChanged+". See chord-plugin status"
	case register.Unknown:
		e.Code, e.Message = backend.UnknownOutcome, "the change may have happened or may still happen; read the key to find out"
	case register.Held:
		e.Code, e.Answered, e.Owners = backend.NotReady, 0, 0
		e.Message = "a transaction or a session holds the key; try again"
	case register.Oversized:
		e.Code, e.Answered, e.Owners = backend.TooLarge, 0, 0
		e.Message = "the old and new values together are too large for a transaction; write the key outside a transaction, or delete it first"
	case register.Fenced:
		e.Code, e.Answered, e.Owners = backend.Fenced, 0, 0
		e.Message = "the write's fencing token is outdated: the lock was lost; stop writing"
	case register.Overloaded:
		e.Code, e.Message = backend.NotReady, "too many operations are in progress; try again"
	case register.Drifted:
		e.Code, e.Message = backend.NotReady, "the clocks of this node and the key's owners differ by more than max_clock_drift ("+r.core.MaxClockDrift.String()+"); synchronize the clocks"
	default:
		e.Code, e.Message = backend.Internal, "unexpected result from the shard: "+res.Outcome.String()
	}
	return e
}
