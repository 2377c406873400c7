package replica

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// ReadCommitted returns the value of a key as hosts see it, or its tombstone.
func (r *Replica) ReadCommitted(ctx context.Context, key string, stale bool) (register.Value, error) {
	v, err := r.ReadRegister(ctx, key, stale)
	if err == nil && (v.Intent != nil || v.Holder() != "") && !stale { // a stale read may return the old value
		v, err = r.txns.Resolve(r.Registers(ctx), key, v)
		err = core.ToBackendError(err, backend.Conflict)
	}
	return v, err
}

// ReadRegister waits until the node serves and returns a register's raw value, including any intent.
func (r *Replica) ReadRegister(ctx context.Context, key string, stale bool) (register.Value, error) {
	if _, err := r.core.WaitReady(ctx, key); err != nil {
		return register.Value{}, err
	}
	res, err := r.Read(ctx, key, stale)
	return res.Value, err
}

// Read reads a key's register. The node must have a configuration.
func (r *Replica) Read(ctx context.Context, key string, stale bool) (register.Result, error) {
	t := core.TermOf(ctx)
	res, err := r.RunOnShard(ctx, key, func(shard *register.Shard, now register.Now, token uint64) {
		shard.ReadIn(now, token, t.Number(), key, stale, core.TimeLeft(ctx))
	})
	return res, t.TranslateError(key, err)
}
