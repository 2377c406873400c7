package fencing

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
)

// The owners' tables protect a write only if its own holder has raised the fence. Any other fence is unraised: nobody has
// called Fence, the fence was dropped, or the data was restored into another ring. A write with such a fence becomes a
// transaction that checks the lock itself, which needs no entry in any table.

// Enforces reports whether this node's table shows that the owners judge a write with the fence by themselves. That is
// trivially so for the zero fence.
func (f *Fencer) Enforces(of backend.Fence) bool {
	if of == (backend.Fence{}) {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.known[of.Key]
	raised := of.Token == e.InForce() && !f.known.Drop().Covers(of.Key, of.Token)
	return raised || of.Token < e.InForce() || ringkeys.IsIdleFence(of.Key, of.Token, e.InForce())
}

// Unraised reports whether a write with the fence must check the lock. If an earlier holder has raised a fence, its writes
// check nothing else, so Unraised first raises this one.
func (f *Fencer) Unraised(ctx context.Context, of backend.Fence) (bool, error) {
	if f.Enforces(of) {
		return false, nil
	}
	stored, err := f.replica.Registers(ctx).Read(register.FenceKey(of.Key))
	if err != nil || !stored.Live {
		return true, err
	}
	switch err := f.Fence(ctx, of); backend.CodeOf(err) {
	case 0, backend.LockLost, backend.Fenced: // Fence has refreshed the table in any case.
		return !f.Enforces(of), nil
	default:
		return true, err
	}
}
