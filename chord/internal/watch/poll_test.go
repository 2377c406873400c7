package watch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// A member reports the keys that became durable, or sets Lost if it cannot list them.
func TestLegacyFeed(t *testing.T) {
	n := openRing(t, 1)[0]
	ctx := ringtest.Within(t, ringtest.Timeout)
	begin, err := n.watch.legacy.onFeed(ctx, &FeedRequest{Begin: true})
	require.NoError(t, err)
	n.Put(t, "other", "v")
	n.Put(t, "x/1", "v")
	feed, err := n.watch.legacy.onFeed(ctx, &FeedRequest{Since: begin.Counter, Prefixes: []string{"x/", "y"}})
	require.NoError(t, err)
	require.Equal(t, []string{"x/1"}, feed.Keys)
	require.Equal(t, begin.Counter+2, feed.Counter)

	later := make(chan *FeedReply, 1)
	go func() {
		reply, _ := n.watch.legacy.onFeed(ctx, &FeedRequest{Since: feed.Counter, Prefixes: []string{"x/"}})
		later <- reply
	}()
	n.Put(t, "y", "v")
	n.Put(t, "x/2", "v")
	feed = <-later
	require.Equal(t, []string{"x/2"}, feed.Keys)

	for _, since := range []uint64{0, feed.Counter + 1} { // counters of an earlier and of a later incarnation
		feed, err = n.watch.legacy.onFeed(ctx, &FeedRequest{Since: since})
		require.NoError(t, err)
		require.True(t, feed.Lost)
	}
	for i := range maxFeedKeys + 1 {
		n.Put(t, fmt.Sprint("crowd/", i), "")
	}
	feed, err = n.watch.legacy.onFeed(ctx, &FeedRequest{Since: begin.Counter, Prefixes: []string{"crowd/"}})
	require.NoError(t, err)
	require.True(t, feed.Lost)
	_, err = n.watch.legacy.onFeed(ctx, &FeedRequest{Since: begin.Counter, Prefixes: make([]string, maxFeedPrefixes+1)})
	require.Error(t, err)
}
