package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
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

// Sleep ends the loop of heartbeats, which Later runs at once.
func (h *cutOffRegisters) Sleep(time.Duration) error { return ErrUnknown }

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

// slowRegisters take a round trip for each read.
type slowRegisters struct {
	cutOffRegisters
	trip time.Duration
}

func (h *slowRegisters) Read(key string) (register.Value, error) {
	h.now += h.trip
	return h.memRegisters.Read(key)
}

func (h *slowRegisters) Sleep(d time.Duration) error {
	h.now += d
	return nil
}

// A commit waits for an older transaction for as long as that may be silent. If it has been abandoned, the commit must
// abort it instead of giving up a moment earlier, whenever its polls happen to fall.
func TestCommitOutlastsAnAbandonedTransaction(t *testing.T) {
	for trip := time.Millisecond; trip < 100*time.Millisecond; trip += time.Millisecond {
		c, err := New(Config{})
		require.NoError(t, err)
		abandoned, _ := abandon(t, 1)
		abandoned.now = time.Second
		h := &slowRegisters{cutOffRegisters{memRegisters: abandoned}, trip}
		if trip%(2*time.Millisecond) != 0 {
			c.SetRoundTripFunc(func() time.Duration { return min(h.now/5, time.Second) }) // The timeout grows meanwhile.
		}
		tx, err := c.Begin(h, false)
		require.NoError(t, err)
		for _, key := range []string{"k0", "other"} {
			require.NoError(t, tx.Put(h, key, []byte("new"), 0, 0))
		}
		_, err = tx.Commit(h)
		require.NoError(t, err, trip)
		require.Equal(t, "new", string(h.values["k0"].Data))
	}
}
