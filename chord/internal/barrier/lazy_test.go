package barrier_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// prompt is enough virtual time for a few round trips, and far less than a lazy write may wait.
const prompt = 10 * ringtest.LinkDelay

// commitStream commits two transactions in a row, so that the second one is closed lazily. That one creates testKey.
func (m *member) commitStream() {
	for _, key := range []string{"first", testKey} {
		_, err := m.SetAll(m.ctx, "v", key, "with/"+key)
		require.NoError(m.t, err)
	}
}

// openWithLazyClose returns a ring of one whose store has not written the committed testKey yet.
func openWithLazyClose(t *testing.T) *member {
	m := openMember(t)
	m.commitStream()
	synctest.Wait()
	require.False(t, hasKey(t, m.Core.Store), "the close was not lazy")
	return m
}

func requirePrompt(t *testing.T, call func()) {
	t.Helper()
	began := time.Now()
	call()
	require.LessOrEqual(t, time.Since(began), prompt, "the call waited for a lazy write")
}

func voteOutlastsLazyClose(t *testing.T) {
	votes, err := openWithLazyClose(t).afterPowerLoss().Votes()
	require.NoError(t, err)
	require.Len(t, votes, 1)
}

func readHurriesClose(t *testing.T) {
	m := openWithLazyClose(t)
	requirePrompt(t, func() { require.Equal(t, "v", m.Get(t, testKey)) })
}

// The reader's vote is still open, because the message that closes it is on its way.
func waitingReadHurriesClose(t *testing.T) {
	members := openRing(t, 3)
	members[0].commitStream()
	requirePrompt(t, func() { require.Equal(t, "v", members[1].Get(t, testKey)) })
}

func listingHurriesClose(t *testing.T) {
	m := openWithLazyClose(t)
	requirePrompt(t, func() { require.NoError(t, m.Replica.AwaitVotes(m.ctx, m.conf().Epoch, testPrefix)) })
	require.True(t, hasKey(t, m.Core.Store))
}

func cutHurriesClose(t *testing.T) {
	m := openWithLazyClose(t)
	requirePrompt(t, func() {
		resume, err := m.Replica.SuspendVotes(m.ctx, m.conf().Epoch)
		require.NoError(t, err)
		resume()
	})
	require.True(t, hasKey(t, m.Core.Store))
}

func watcherHurriesClose(t *testing.T) {
	m := openWithLazyClose(t)
	end := m.Core.Store.LogEnd()
	req := &feed.TailRequest{
		After: protocol.Position{Log: end.Log, Number: end.Number}, Prefixes: []string{testPrefix}, Wait: true,
	}
	requirePrompt(t, func() {
		reply, err := call[feed.TailReply](m.ctx, m, core.CallLogTail, req)
		require.NoError(t, err)
		require.Len(t, reply.Entries, 1)
	})
}

func idleMemberWritesClose(t *testing.T) {
	m := openWithLazyClose(t)
	select {
	case <-m.Core.Store.Changed():
	case <-time.After(100 * time.Millisecond):
	}
	require.True(t, hasKey(t, m.Core.Store))
}
