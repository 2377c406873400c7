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
//
// A call of Fence can take effect after its caller has lost the lock, and after the next holder has found no fence to end. A
// node therefore relies on a raised fence only once it has confirmed that the token held the lock after the fence was in force.
// Every later holder then finds that fence. A server's fence needs no confirmation, because its successor raises its own.

// Enforces reports whether this node's table shows that the owners judge a write with the fence by themselves. That is
// trivially so for the zero fence.
func (f *Fencer) Enforces(of backend.Fence) bool {
	if of == (backend.Fence{}) {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.known[of.Key]
	confirmed := f.confirmed[of.Key] == of.Token || ringkeys.IsHostLock(of.Key)
	raised := of.Token == e.InForce() && !f.known.Drop().Covers(of.Key, of.Token)
	return raised && confirmed || of.Token < e.InForce() || ringkeys.IsIdleFence(of.Key, of.Token, e.InForce())
}

// confirm is checkHolder, and also confirms the fence if that is in force.
func (f *Fencer) confirm(ctx context.Context, of backend.Fence) error {
	inForce := f.InForce(of.Key) == of.Token
	err := f.checkHolder(ctx, of)
	if err == nil && inForce {
		f.remember(&f.confirmed, of)
	}
	return err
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
	if f.InForce(of.Key) == of.Token {
		err = f.confirm(ctx, of)
		if backend.CodeOf(err) == backend.LockLost {
			return true, nil
		}
		return !f.Enforces(of), err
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
		f.remember(&f.cleared, of)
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

// maxRemembered bounds Fencer.cleared and Fencer.confirmed. Forgetting a lock costs its holder one read.
const maxRemembered = 4096

// isCleared reports whether no earlier holder can write anymore. That stays so, because no node confirms a fence that such a
// holder raises later.
func (f *Fencer) isCleared(of backend.Fence) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cleared[of.Key] == of.Token
}

// remember adds a fence to Fencer.cleared or Fencer.confirmed.
func (f *Fencer) remember(tokens *map[string]uint64, of backend.Fence) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if *tokens == nil || len(*tokens) >= maxRemembered {
		*tokens = map[string]uint64{}
	}
	(*tokens)[of.Key] = of.Token
}
