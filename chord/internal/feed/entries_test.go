package feed

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// results returns the results of all calls up to a complete one, with their entries.
func (f *follower) results(t testing.TB) (all []*backend.ChangesResult) {
	t.Helper()
	for more := true; more; {
		res, err := f.node.feed.Changes(ringtest.Within(t, ringtest.Timeout), backend.ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Entries: true})
		require.NoError(t, err)
		all, f.cursor, more = append(all, res), res.Cursor, res.More
	}
	return all
}

func TestBacklogComesWithItsEntries(t *testing.T) {
	t.Parallel()
	nodes := openNodes(t, ringtest.Options{Members: 3, Clients: 1})
	members := cores(nodes[:3])
	followers := map[string]*follower{"member": follow(t, nodes[0], "k/"), "client": follow(t, nodes[3], "k/")}
	nodes[0].Put(t, "k", "old")
	ringtest.AwaitInSync(t, members, []string{"k"})
	const keys = 3000
	ringtest.CloneCell(t, members, "k", keys)
	// These changes are at the ends of the logs, but the first result must show them.
	changed, deleted, collected := "k/0000001", "k/0000002", "k/0000003"
	nodes[0].Put(t, changed, "new")
	nodes[0].Delete(t, deleted)
	ringtest.AwaitInSync(t, members, []string{changed, deleted})
	for _, c := range members {
		ringtest.DropCells(t, c, []string{collected})
	}

	for name, f := range followers {
		included, results := map[string]bool{}, f.results(t)
		require.Greater(t, len(results), 2, name)
		for _, res := range results {
			for key, e := range res.Entries {
				switch key {
				case deleted, collected:
					require.Nil(t, e, "%s at the %s", key, name)
				case changed:
					require.Equal(t, "new", string(e.Value), name)
				default:
					require.Equal(t, "old", string(e.Value), name)
				}
				included[key] = true
			}
		}
		require.Len(t, included, keys, name)
	}
}

func TestScanLeavesOutWhatItCannotDecideOrHold(t *testing.T) {
	t.Parallel()
	nodes := openNodes(t, ringtest.Options{Members: 1, Clients: 1})
	f := follow(t, nodes[1], "")
	const size = backend.MaxChangedBytes / minScanKeys
	for i := range 2 * minScanKeys {
		nodes[0].Put(t, fmt.Sprintf("%03d", i), strings.Repeat("v", size))
	}
	nodes[0].abandonTxn(t, "000")
	res := f.results(t)[0]
	require.Len(t, res.Keys, 2*minScanKeys)
	require.NotContains(t, res.Entries, "000", "the transaction may commit")
	require.NotEmpty(t, res.Entries)
	require.LessOrEqual(t, len(res.Entries)*size, backend.MaxChangedBytes)
	for key, e := range res.Entries {
		require.NotNil(t, e, "%s is beyond the page, but not deleted", key)
	}
}
