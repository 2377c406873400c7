package chord

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

var createACLState = []backend.TxnOp{{Verb: backend.VerbCAS, Key: core.ACLState, Value: []byte("first")}}

// readACLState reads the record that enables ACLs, as the HTTP API does every few seconds.
func readACLState(t *testing.T, n *Node, stale bool) *backend.Entry {
	e, err := n.Record(within(t, testTimeout), core.ACLState, stale)
	require.NoError(t, err)
	return e
}

func TestACLsSurviveTheLossOfAllRecords(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openMembers(t, 5, 5, func(_ int, cfg *Config) { cfg.Replicas = 3 })
		require.Nil(t, readACLState(t, nodes[0], false))
		require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), createACLState))
		require.NotNil(t, readACLState(t, nodes[0], false))
		require.NoError(t, core.Sleep(t.Context(), time.Second))

		req := ringadmin.RemoveRequest{Force: true, Confirm: true}
		var survivors []*Node
		for _, n := range nodes {
			if n.core.State().Placement.Owns(n.core.ID, core.AccessPrefix+core.ACLState) {
				req.Names = append(req.Names, n.cfg.Name)
				require.NoError(t, n.Close())
			} else {
				survivors = append(survivors, n)
			}
		}
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		_, err := survivors[0].Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivors[0]).Halted }, "the removal ends")
		joiner := join(t, survivors[0], "new")
		awaitMembers(t, slices.Concat(survivors, joiner), survivors[0].cfg.Name, survivors[1].cfg.Name, "new")

		for _, n := range slices.Concat(survivors, joiner) {
			require.NotNil(t, readACLState(t, n, false))
			require.NotNil(t, readACLState(t, n, true))
			require.True(t, n.MayHaveRecords(t.Context()))
			listed, err := n.Records(within(t, testTimeout), "")
			require.NoError(t, err)
			require.Len(t, listed.Items, 1)
		}
		require.NoError(t, survivors[0].ReadInstant(within(t, testTimeout), func(at ringadmin.Instance) error {
			saved, err := at.(interface {
				Records() (*backend.ListResult, error)
			}).Records()
			require.Len(t, saved.Items, 1, "a snapshot has the record too")
			return err
		}))
		require.Zero(t, readACLState(t, survivors[0], false).ModifyIndex)
		require.NoError(t, survivors[0].ChangeRecords(within(t, testTimeout), createACLState), "the next change creates it again")
	})
}

func TestACLsCanBeEnabledDuringARingChange(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRingWithLatency(t, 3, 50*time.Millisecond, func(*Config) {})
		var leaving sync.WaitGroup
		leaving.Go(func() { assert.NoError(t, nodes[2].Leave(within(t, testTimeout))) })
		eventually(t, func() bool { return nodes[0].core.State().Placement.Configuration().Joint() }, "the change begins")
		require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), createACLState))
		leaving.Wait()
		awaitMembers(t, nodes[:2], "m0", "m1")
		require.NotNil(t, readACLState(t, nodes[0], false))
		eventually(t, func() bool { return nodes[1].core.State().Placement.Configuration().ACLs }, "the configuration notes it")
	})
}
