package store

import (
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func TestSmallWritesOvertakeOnlyTheLargeOnesOfOtherShards(t *testing.T) {
	const large = 40 << 10
	type call struct {
		name        string
		shard, size int
	}
	for name, c := range map[string]struct {
		calls []call
		want  []string
	}{
		"other shards":   {[]call{{"A", 0, large}, {"B", 0, large}, {"c", 1, 1}, {"d", 1, 1}}, []string{"c", "d", "A", "B"}},
		"the same shard": {[]call{{"A", 0, large}, {"B", 0, large}, {"c", 0, 1}, {"d", 1, 1}}, []string{"d", "A", "B", "c"}},
		"a flush":        {[]call{{"A", 0, large}, {"B", 0, large}, {"flush", 1, 0}, {"c", 1, 1}}, []string{"A", "B", "flush", "c"}},
		"a vote":         {[]call{{"A", 0, large}, {"B", 0, large}, {"vote", 1, 1}, {"c", 1, 1}}, []string{"A", "B", "vote", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			g, fs := newGate(vfs.NewMem())
			opts := small(fs)
			opts.MaxBatchBytes = large
			s := mustOpen(t, opts)
			g.close()
			s.Commit(0, []register.Write{{Key: "first"}}, func(uint64, error) {})
			wait(t, g.held)
			var order []string // only the committer appends to it
			var acks sync.WaitGroup
			for _, call := range c.calls {
				acks.Add(1)
				done := func(uint64, error) {
					order = append(order, call.name)
					acks.Done()
				}
				writes := []register.Write{{Key: call.name, Cell: cellOf(1, call.size)}}
				switch call.name {
				case "flush":
					s.Commit(call.shard, nil, done)
				case "vote":
					s.CommitVote([]ShardWrites{{call.shard, writes, done}}, register.Ballot{}, nil, func(error) {})
				default:
					s.Commit(call.shard, writes, done)
				}
			}
			g.open()
			acks.Wait()
			require.Equal(t, c.want, order)
		})
	}
}

func TestLargeWriteGetsEveryOtherBatch(t *testing.T) {
	writes := make([]register.Write, 1)
	q := &commitQueue{bytes: 2 << 20, requests: []request{{shard: 0, writes: writes, bytes: 2 << 20}, {shard: 1, writes: writes}}}
	require.Equal(t, 1, q.overtake(1<<20))
	q.requests = append(q.requests[1:], request{shard: 1, writes: writes})
	require.Zero(t, q.overtake(1<<20))
	require.Zero(t, q.requests[0].shard)
}
