package session

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// failingRegisters are registers whose changes fail with err, and whose reads return value.
type failingRegisters struct {
	txn.Registers
	err   error
	value register.Value
}

func (r failingRegisters) Read(string) (register.Value, error) { return r.value, nil }

func (r failingRegisters) Change(string, register.Change) (register.Result, error) {
	return register.Result{}, r.err
}

// A session whose end is not confirmed may still be renewed and keep its locks, so the caller must learn of it.
func TestDestroyReportsUnconfirmedEnd(t *testing.T) {
	live := register.Value{Live: true, Data: register.AppendSession(nil, &register.Session{State: register.SessionLive})}
	for _, cause := range []error{txn.ErrUnknown, errors.New("too few owners answer")} {
		require.ErrorIs(t, Destroy(nil, failingRegisters{err: cause, value: live}, "s", nil), cause)
	}
}

// If the reply to a forwarded end is late, the owners may have deleted the ended session before its node asks again.
func TestDestroyFindsSessionGone(t *testing.T) {
	require.NoError(t, Destroy(nil, failingRegisters{err: txn.ErrUnknown}, "s", nil))
}

// scriptedRegisters are registers whose changes end with each of errs in turn.
type scriptedRegisters struct {
	txn.Registers
	errs  []error
	value register.Value
}

func (r *scriptedRegisters) Change(string, register.Change) (register.Result, error) {
	err := r.errs[0]
	r.errs = r.errs[1:]
	return register.Result{Outcome: register.Done, Value: r.value}, err
}

// A node whose clock is behind the lineage of a session cannot tell whether a silent member has applied its renewal.
func TestRenewRepeatsAnUnknownRenewal(t *testing.T) {
	live := register.Value{Live: true, Data: register.AppendSession(nil, &register.Session{State: register.SessionLive})}
	_, err := Renew(&scriptedRegisters{errs: []error{txn.ErrUnknown, nil}, value: live}, "s")
	require.NoError(t, err)
	_, err = Renew(&scriptedRegisters{errs: []error{txn.ErrUnknown, errors.New("too few owners answer")}, value: live}, "s")
	require.ErrorIs(t, err, txn.ErrUnknown, "the first renewal may still take effect")
}
