package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestWipedMemberDoesNotReportRecordsMissing checks that a member that is still copying does not mistake
// its empty directory for a ring without tokens. An established member may answer from its local copy.
func TestWipedMemberDoesNotReportRecordsMissing(t *testing.T) {
	ringtest.Virtual(t, testWipedMemberDoesNotReportRecordsMissing)
}

func testWipedMemberDoesNotReportRecordsMissing(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(_ int, c *Config) { c.ReapAfter = time.Hour })
	for _, n := range nodes {
		waitReady(t, n)
	}
	fill(t, nodes, numberedKeys("k/", 2000))
	closeAndAwaitDead(t, nodes[0], nodes[2])
	emptied := openNode(t, Config{Name: "m2", Memory: true, Seeds: []string{nodes[0].GossipAddr()}, SyncRate: minRate})
	eventually(t, func() bool { st := emptied.core.State(); return st != nil && st.Placement.Configuration().Joint() }, "the join starts")
	require.NoError(t, nodes[1].Close())

	_, err := emptied.Record(within(t, testTimeout), "state", true)
	require.Equal(t, backend.NoQuorum, backend.CodeOf(err), "%v", err)
	e, err := nodes[0].Record(within(t, testTimeout), "state", true)
	require.NoError(t, err)
	require.Nil(t, e)
}

func TestMayHaveRecordsBeforeTheNodeServes(t *testing.T) {
	ringtest.Virtual(t, testMayHaveRecordsBeforeTheNodeServes)
}

func testMayHaveRecordsBeforeTheNodeServes(t *testing.T) {
	require.False(t, openNode(t, Config{Name: "waits", DataDir: t.TempDir(), Expect: 2}).MayHaveRecords(t.Context()))

	cfg := Config{Name: "a", DataDir: t.TempDir(), Expect: 1}
	n := openNode(t, cfg)
	waitReady(t, n)
	require.False(t, n.MayHaveRecords(t.Context()))
	require.NoError(t, n.ChangeRecords(t.Context(), []backend.TxnOp{{Verb: backend.VerbSet, Key: "state"}}))
	require.NoError(t, n.Close())
	require.True(t, openNode(t, cfg).MayHaveRecords(t.Context()))
}
