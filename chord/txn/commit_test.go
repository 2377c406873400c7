package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// cutOffRegisters lose the reply to the first commit point, which takes effect. They call meanwhile before they
// return.
type cutOffRegisters struct {
	*memRegisters
	meanwhile func(id ID)
}

func (h *cutOffRegisters) Change(key string, c register.Change) (register.Result, error) {
	h.now++ // each change gets its own index
	res, err := h.memRegisters.Change(key, c)
	if c.Kind != register.Commit || h.meanwhile == nil {
		return res, err
	}
	id, _ := register.ParseTxnKey(key)
	do := h.meanwhile
	h.meanwhile = nil
	do(id)
	return register.Result{}, ErrUnknown
}

func (h *cutOffRegisters) NewID() (register.Ballot, error) {
	h.now++
	return register.Ballot{Time: uint64(h.now), Node: 7}, nil
}

func (h *cutOffRegisters) Large() bool { return false } // which needs no heartbeats

func (h *cutOffRegisters) Later(do func(Registers)) { do(h) }

// Another node finishes a committed transaction while its coordinator is cut off. The coordinator then finds no status,
// which says nothing about the outcome, so it must neither run the transaction again nor report that it failed.
func TestMissingStatusLeavesOutcomeUnknown(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	h := &cutOffRegisters{memRegisters: &memRegisters{values: map[string]register.Value{}}}
	h.meanwhile = func(id ID) {
		_, err := NewSweeper(c).cleanUp(h, id.Key(), &leftover{})
		require.NoError(t, err)
		_, err = h.Change("a", register.Change{Kind: register.Put, Data: []byte("later")})
		require.NoError(t, err)
	}
	_, err = c.Run(h, []Op{{Verb: Set, Key: "a", Data: []byte("txn")}, {Verb: Set, Key: "b", Data: []byte("txn")}})
	require.Equal(t, "later", string(h.values["a"].Data))
	require.Equal(t, "txn", string(h.values["b"].Data))
	require.Equal(t, Unknown, KindOf(err), "%v", err)
}
