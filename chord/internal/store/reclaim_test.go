package store

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestReclaim checks that the space of dropped cells is freed and that other cells are kept.
func TestReclaim(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	require.NoError(t, err)
	defer s.Close()
	commit := func(writes []register.Write) {
		done := make(chan error, 1)
		s.Commit(0, writes, func(_ uint64, err error) { done <- err })
		require.NoError(t, <-done)
	}
	keys := 40_000
	if testing.Short() {
		keys = 8000
	}
	var seq uint64
	for part := range 40 {
		var puts []register.Write
		for i := range keys / 40 {
			seq++
			data := make([]byte, 1024)
			copy(data, fmt.Sprint("value of ", seq)) // compresses, but not to nothing
			for j := 20; j < len(data); j++ {
				data[j] = byte(uint64(j) * seq * 2654435761 >> 13)
			}
			puts = append(puts, register.Write{Seq: seq, Key: fmt.Sprintf("k/%02d/%04d", part, i), Cell: register.Cell{
				Accepted: register.Ballot{Time: seq, Node: 1}, Value: register.Value{Live: true, Data: data, Lineage: []register.Past{{Write: register.Ballot{Time: seq, Node: 1}}}},
			}})
		}
		commit(puts)
	}
	require.NoError(t, s.Reclaim(context.Background()))
	tables := func() uint64 { return uint64(s.db.Metrics().Total().TablesSize) }
	full := tables()
	for part := range 39 {
		var drops []register.Write
		for i := range keys / 40 {
			seq++
			drops = append(drops, register.Write{Seq: seq, Key: fmt.Sprintf("k/%02d/%04d", part, i), Drop: true})
		}
		commit(drops)
	}
	require.NoError(t, s.Reclaim(context.Background()))
	require.Less(t, tables()*10, full)
	left, err := s.Stats()
	require.NoError(t, err)
	require.InDelta(t, keys/40, left.Cells, 5) // plus a few rows that are not cells
	_, ok, err := s.Load(fmt.Sprintf("k/39/%04d", keys/40-1))
	require.NoError(t, err)
	require.True(t, ok)
}
