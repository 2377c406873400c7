package replica

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// AdmitAndWrite binds a host's write to the current term and passes it through admission control. Internal
// writes call Write directly and are never queued.
func (r *Replica) AdmitAndWrite(ctx context.Context, key string, c register.Change) (register.Result, error) {
	ctx, err := r.core.BindTerm(ctx, key)
	if err != nil {
		return register.Result{}, err
	}
	leave, err := r.AdmitBytes(ctx, key, len(c.Data))
	if err != nil {
		return register.Result{}, err
	}
	defer leave()
	pass, err := r.Admit(ctx, key)
	if err != nil {
		return register.Result{}, err
	}
	defer pass.Leave()
	return r.Write(ctx, key, c)
}

// Write changes a key. If a transaction holds the key, Write waits for it or finishes it.
func (r *Replica) Write(ctx context.Context, key string, c register.Change) (register.Result, error) {
	res, err := r.txns.Change(r.Registers(ctx), key, c)
	if err != nil {
		return res, core.ToBackendError(err, backend.Conflict)
	}
	return res, r.resultError(key, &res, nil)
}

// Rewrite runs an identity round on a key; see register.Shard.Rewrite. The node must have a configuration.
func (r *Replica) Rewrite(ctx context.Context, key string) error {
	_, err := r.RunOnShard(ctx, key, func(shard *register.Shard, now register.Now, token uint64) {
		shard.Rewrite(now, token, key, core.TimeLeft(ctx))
	})
	return err
}

// Propose submits a change to a key's register. Unlike Write, it does not resolve a transaction that holds
// the key.
func (r *Replica) Propose(ctx context.Context, key string, c register.Change) (register.Result, error) {
	if err := r.core.CheckDiskStall(key); err != nil {
		return register.Result{}, err
	}
	r.core.NoticeFullDisk()
	r.pause.waitChange(ctx, r.core.Done(), key, &c)
	if _, err := r.core.WaitReady(ctx, key); err != nil {
		return register.Result{}, err
	}
	t := core.TermOf(ctx)
	res, err := r.RunOnShard(ctx, key, func(shard *register.Shard, now register.Now, token uint64) {
		shard.SubmitIn(now, token, t.Number(), key, c, core.TimeLeft(ctx))
	})
	if lacksRoom(&res) {
		err := r.noRoomError(key, &c)
		err.Answered, err.Owners = res.Answered, res.Owners // tells a host that another node would fail too
		return res, err
	}
	if backend.CodeOf(err) == backend.Closed {
		err = backend.Errorf(backend.UnknownOutcome, key, "this node stopped while the change was in progress; it may have happened")
	}
	return res, t.TranslateError(key, err)
}
