package chord

import (
	"slices"
	"sync/atomic"
	"testing"

	metrics "github.com/armon/go-metrics"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// syncCounter counts the batches that stores have synced.
type syncCounter struct {
	metrics.BlackholeSink
	batches atomic.Int64
}

func (s *syncCounter) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Equal(key, []string{"store", "commit", "ms"}) {
		s.batches.Add(1)
	}
}

// TestFeedAddsNoCostToPuts checks that a put that the feed reports takes only the messages and syncs of its one
// round: a request and a reply for each other member, and a sync at every member.
func TestFeedAddsNoCostToPuts(t *testing.T) { ringtest.Virtual(t, testFeedAddsNoCostToPuts) }

func testFeedAddsNoCostToPuts(t *testing.T) {
	const members, batch = 3, 200
	var syncs syncCounter
	nodes := openMembers(t, members, members, func(_ int, cfg *Config) {
		var err error
		cfg.Metrics, err = metrics.New(&metrics.Config{FilterDefault: true}, &syncs)
		require.NoError(t, err)
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	frames := func() (sent uint64) {
		for _, n := range nodes {
			sent += n.core.Mesh.Stats().FramesSent
		}
		return sent
	}
	f := followFeed(t, nodes[0])

	// The counts include background work and retries, so the limits have a margin.
	puts := 0
	eventually(t, func() bool {
		before := frames()
		for range batch {
			put(t, nodes[0], "app/key", "v")
		}
		puts += batch
		perPut := float64(frames()-before) / batch
		t.Logf("%.2f messages per put", perPut)
		return perPut < 2*(members-1)+0.5
	}, "a put takes one request and one reply for each other member")
	f.expect(nodes[1], "app/key")

	for _, n := range nodes {
		require.NoError(t, n.Close()) // reports the remaining samples
	}
	perPut := float64(syncs.batches.Load()) / float64(puts)
	t.Logf("%.2f syncs per put", perPut)
	require.GreaterOrEqual(t, perPut, 1.0, "each put needs a sync")
	require.Less(t, perPut/members, 1.5, "syncs per put and member")
}
