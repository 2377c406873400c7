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
// check nothing else, so Unraised first has the owners reject them. It puts the token before this one into force, which no
// holder has had, because a release lies between any two. The fence itself thus stays unraised.
func (f *Fencer) Unraised(ctx context.Context, of backend.Fence) (bool, error) {
	if f.Enforces(of) {
		return false, nil
	}
	if f.rejectsBelow(of.Key, of.Token-1) {
		return true, nil
	}
	stored, err := f.replica.Registers(ctx).Read(register.FenceKey(of.Key))
	if err != nil || !stored.Live {
		return true, err
	}
	switch err := f.raise(ctx, of, of.Token-1); backend.CodeOf(err) {
	case 0, backend.LockLost, backend.Fenced: // raise has refreshed the table in any case.
		return !f.Enforces(of), nil
	default:
		return true, err
	}
}

// Supersede ends the writes of an earlier holder that has raised its fence, on behalf of one that has just acquired the
// lock. The former could otherwise write between the latter's reads and its first write. A server raises its own fence.
func (f *Fencer) Supersede(ctx context.Context, of backend.Fence) error {
	if ringkeys.IsHostLock(of.Key) || f.core.State().Member && f.InForce(of.Key) == 0 {
		return nil
	}
	_, err := f.Unraised(ctx, of)
	return err
}

// rejectsBelow reports whether a raise of the lock's fence to the given token is known to be complete.
func (f *Fencer) rejectsBelow(lock string, token uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return token != 0 && f.known[lock].Sealed.Token == token
}
