package txn

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// formerHolderVoter holds the key "lock", whose former holder is the session "former", and the live session
// "mine". Its votes fail, and so does a read of the former holder.
type formerHolderVoter struct{ Registers }

var errNoOwners = errors.New("no owner answered")

func (formerHolderVoter) Now() time.Duration { return 0 }

func (formerHolderVoter) CanVote() bool { return true }

func (formerHolderVoter) Peek(key string) (register.Value, error) {
	switch key {
	case "lock":
		return register.Value{Live: true, Holding: register.Holding{Session: "former", Over: true}}, nil
	case register.SessionKey("mine"):
		return register.Value{Live: true, Data: register.AppendSession(nil, &register.Session{State: register.SessionLive})}, nil
	}
	return register.Value{}, nil
}

func (formerHolderVoter) Vote(*register.Batch) ([]register.Value, register.Outcome, error) {
	return nil, register.Held, nil
}

func (v formerHolderVoter) Read(key string) (register.Value, error) {
	if key == register.SessionKey("former") {
		return register.Value{}, errNoOwners
	}
	return v.Peek(key)
}

func (formerHolderVoter) Each(n int, do func(i int) error) (err error) {
	for i := 0; i < n && err == nil; i++ {
		err = do(i)
	}
	return err
}

// TestVoteErrorNamesNoSession checks that an error does not reveal the internal key, and so the ID, of another
// caller's session.
func TestVoteErrorNamesNoSession(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	_, err = c.Run(formerHolderVoter{}, []Op{{Verb: Lock, Key: "lock", Session: "mine"}})
	require.ErrorContains(t, err, errNoOwners.Error())
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Empty(t, e.Key)
}
