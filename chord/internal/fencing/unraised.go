package fencing

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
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
// holder has had, because a release lies between any two. The fence itself thus stays unraised, and later holders find it
// vacant.
func (f *Fencer) Unraised(ctx context.Context, of backend.Fence) (bool, error) {
	return f.clear(ctx, of, func(r Ring) error { return fence.Vacate(r, of.Key, of.Token-1) })
}

// clear is Unraised, with the function that replaces an earlier holder's fence.
func (f *Fencer) clear(ctx context.Context, of backend.Fence, replace func(Ring) error) (unraised bool, err error) {
	if f.Enforces(of) {
		return false, nil
	}
	if f.isCleared(of) {
		return true, nil
	}
	vacant, err := fence.IsVacant(f.Ring(ctx), of.Key)
	if err == nil && !vacant {
		err = f.raise(ctx, of, replace)
	}
	switch backend.CodeOf(err) {
	case 0:
		f.noteCleared(of)
		return true, nil
	case backend.LockLost, backend.Fenced: // raise has refreshed the table in any case.
		return !f.Enforces(of), nil
	}
	return true, err
}

// Supersede ends the writes of an earlier holder that has raised its fence, on behalf of one that has just acquired the
// lock. The former could otherwise write between the latter's reads and its first write. A server raises its own fence.
//
// A lock for which this node knows of no fence does not wait for owners that are down. Its first write does.
func (f *Fencer) Supersede(ctx context.Context, of backend.Fence, session string) error {
	if ringkeys.IsHostLock(of.Key) || f.InForce(of.Key) == 0 && !f.core.QuorumReachable(f.core.State(), register.FenceKey(of.Key)) {
		return nil
	}
	_, err := f.clear(ctx, of, func(r Ring) error {
		if wantsQuickFailover(r, session) { // It is about to call Fence, and should not wait for the ring twice.
			return fence.Raise(r, of.Key, of.Token)
		}
		return fence.Vacate(r, of.Key, of.Token-1)
	})
	return err
}

// wantsQuickFailover reports whether a session is known to have a TTL that only fenced sessions may have, as a leader's does.
func wantsQuickFailover(r Ring, session string) bool {
	v, err := r.Read(register.SessionKey(session))
	if err != nil {
		return false
	}
	s, err := register.SessionOf(&v)
	return err == nil && s.TTL > 0 && s.TTL < backend.MinTTL
}

// maxCleared bounds Fencer.cleared. Forgetting a lock costs its holder one read.
const maxCleared = 4096

// isCleared reports whether no earlier holder can write anymore. That stays so, because Fence fails unless its caller still
// holds the lock afterward.
func (f *Fencer) isCleared(of backend.Fence) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cleared[of.Key] == of.Token
}

func (f *Fencer) noteCleared(of backend.Fence) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cleared == nil || len(f.cleared) >= maxCleared {
		f.cleared = map[string]uint64{}
	}
	f.cleared[of.Key] = of.Token
}
