package session

import (
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// ErrEnded is returned for the renewal of a session that has ended or never existed.
var ErrEnded = errors.New("the session has ended or never existed")

// Info is the current state of a session.
type Info struct {
	register.Session
	// Create is the timestamp of the session's creation.
	Create uint64
}

// Create creates a session under an ID that has never been used. If the outcome is unknown, the session may
// still come to exist and live for its TTL.
func Create(r txn.Registers, id string, s register.Session) (Info, error) {
	s.State, s.Renewals = register.SessionLive, 0
	key := register.SessionKey(id)
	res, err := r.Change(key, register.Change{Kind: register.Put, Data: register.AppendSession(nil, &s), Expires: s.Lifetime(), If: true})
	switch {
	case errors.Is(err, txn.ErrUnknown):
		if found, readErr := Get(r, id); readErr == nil && found.State == register.SessionLive {
			return found, nil
		}
		fallthrough
	case err != nil:
		return Info{}, fmt.Errorf("create session %q: %w", id, err)
	case res.Outcome != register.Done:
		return Info{}, fmt.Errorf("create session %q: a session with that ID already exists", id)
	}
	return Info{s, res.Index}, nil
}

// Get returns a session, or the zero Info if it is not live.
func Get(r txn.Registers, id string) (Info, error) {
	v, err := r.Read(register.SessionKey(id))
	if err != nil {
		return Info{}, fmt.Errorf("session %q: %w", id, err)
	}
	return Live(&v)
}

// Live returns the session that a register holds, or the zero Info if it is not live.
func Live(v *register.Value) (Info, error) {
	s, err := register.SessionOf(v)
	if err != nil || s.State != register.SessionLive {
		return Info{}, err
	}
	return Info{s, v.Create}, nil
}

// Renew restarts a session's TTL. If the outcome is unknown, the caller must count from the previous
// renewal, and may renew again immediately.
func Renew(r txn.Registers, id string) (Info, error) {
	key, renew := register.SessionKey(id), register.Change{Kind: register.Renew}
	res, err := r.Change(key, renew)
	if errors.Is(err, txn.ErrUnknown) { // The owners may answer, but be unable to tell. A second renewal does no harm.
		again, againErr := r.Change(key, renew)
		if againErr == nil {
			res, err = again, nil
		}
	}
	if err != nil {
		return Info{}, fmt.Errorf("renew session %q: %w", id, err)
	}
	info, err := Live(&res.Value)
	if err == nil && info.State != register.SessionLive {
		err = ErrEnded
	}
	if err != nil {
		return Info{}, fmt.Errorf("renew session %q: %w", id, err)
	}
	return info, nil
}

// Named returns the keys that name a session as their holder, either directly or in an intent; see
// register.Value.HolderSessions. The result must include every key that named the session at a quorum of its
// owners when the call began, unless it stopped doing so during the call. It may include other keys.
type Named func(session string) ([]string, error)

// Destroy ends a session. It succeeds even if the session has already ended or never existed. The session's
// keys are swept in the background, and no caller needs to wait for that.
func Destroy(c *txn.Coordinator, r txn.Registers, id string, named Named) error {
	res, err := r.Change(register.SessionKey(id), register.Change{Kind: register.End})
	if errors.Is(err, txn.ErrUnknown) {
		found, readErr := Get(r, id)
		if readErr == nil && found.State != register.SessionLive {
			return nil // no matter who has ended it; Expire sweeps its keys
		}
	}
	if err != nil {
		return fmt.Errorf("destroy session %q: %w", id, err)
	}
	s, err := register.SessionOf(&res.Value)
	if err != nil || s.State == register.SessionGone {
		return err // do not sweep a session that does not exist, because it may yet be created
	}
	r.Later(func(r txn.Registers) { _ = Sweep(c, r, id, named) }) // if this fails, Expire sweeps before it deletes the session
	return nil
}

// Sweep releases all keys of an ended session. If a transaction of the session is still acquiring a lock,
// either named returns that key or the transaction cannot commit, because it places its intents before it
// validates that the session is live.
func Sweep(c *txn.Coordinator, r txn.Registers, id string, named Named) error {
	keys, err := named(id)
	if err == nil {
		err = r.Each(len(keys), func(i int) error { return c.Release(r, keys[i], id) })
	}
	if err != nil {
		return fmt.Errorf("release the keys of session %q: %w", id, err)
	}
	return nil
}
