package session

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/txn"
)

// failingRegisters are registers whose changes fail with err, and have no effect.
type failingRegisters struct {
	txn.Registers
	err error
}

func (r failingRegisters) Change(string, register.Change) (register.Result, error) {
	return register.Result{}, r.err
}

// A session whose end is not confirmed may still be renewed and keep its locks, so the caller must learn of it.
func TestDestroyReportsUnconfirmedEnd(t *testing.T) {
	for _, cause := range []error{txn.ErrUnknown, errors.New("too few owners answer")} {
		require.ErrorIs(t, Destroy(nil, failingRegisters{err: cause}, "s", nil), cause)
	}
}
