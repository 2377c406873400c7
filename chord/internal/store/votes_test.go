package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func storedVotes(t *testing.T, s *Store) [][]byte {
	t.Helper()
	votes, err := s.Votes()
	require.NoError(t, err)
	return votes
}

func TestVotesSurviveACrashUntilTheyAreRemoved(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, small(fs))
	write := func(time uint64, vote []byte) {
		done := make(chan error, 1)
		s.CommitVote(nil, register.Ballot{Time: time, Node: 7}, vote, func(err error) { done <- err })
		require.NoError(t, wait(t, done))
	}
	write(300, []byte("third"))
	write(2, []byte("second"))
	write(1, []byte("first"))
	write(2, nil)
	crashed := mustOpen(t, small(fs.CrashClone(vfs.CrashCloneCfg{})))
	require.Equal(t, [][]byte{[]byte("first"), []byte("third")}, storedVotes(t, crashed))
	require.Equal(t, s.Identity().Boot<<bootBits, s.Counter(), "a vote is not a change of a key")
}

// TestClosingAVoteIsOneBatch checks that the limit on a batch does not separate the cells of a vote from each
// other or from the vote's removal.
func TestClosingAVoteIsOneBatch(t *testing.T) {
	g, fs := newGate(vfs.NewMem())
	opts := small(fs)
	opts.MaxBatchBytes, opts.MaxQueueBytes = 10_000, 100_000
	s := mustOpen(t, opts)
	ballot := register.Ballot{Time: 1, Node: 7}
	g.close()
	s.CommitVote(nil, ballot, []byte("open"), func(error) {})
	wait(t, g.held)
	before := g.syncs.Load()

	var acked []uint64
	var shards []ShardWrites
	for i, key := range []string{"a", "b", "c"} {
		writes := []register.Write{{Seq: uint64(i + 1), Key: key, Cell: cellOf(1, 8000)}}
		shards = append(shards, ShardWrites{Shard: s.Shard(key), Writes: writes, Done: func(upTo uint64, _ error) { acked = append(acked, upTo) }})
	}
	done := make(chan error, 1)
	s.CommitVote(shards, ballot, nil, func(err error) { done <- err })
	g.open()
	require.NoError(t, wait(t, done))
	require.Equal(t, []uint64{1, 2, 3}, acked, "the shards are told first")
	require.EqualValues(t, 1, g.syncs.Load()-before)
	require.Empty(t, storedVotes(t, s))
}
