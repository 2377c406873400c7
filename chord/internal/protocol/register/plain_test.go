package register

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestPlain checks that DecodePlain agrees with the fully decoded cell.
func TestPlain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := anyCell(t)
		if n := len(c.Value.Lineage); n > 0 && rapid.Bool().Draw(t, "nothing") {
			c.Value.Lineage[0].Op = OpID{}
		}
		b := AppendCell(nil, &c)
		p, plain, err := DecodePlain(b)
		require.NoError(t, err)
		require.Equal(t, c.Value.Intent == nil && c.Value.Holding == (Holding{}) && len(c.Value.Tags) == 0, plain)
		if plain {
			require.Equal(t, Plain{c.Accepted, c.Value.Create, c.Value.Stamp(), c.Value.Live}, p)
			back := p.Cell()
			require.Equal(t, c.Accepted, back.Accepted)
			require.Equal(t, []any{c.Value.Live, c.Value.Create, c.Value.Stamp(), c.Value.Index()}, []any{back.Value.Live, back.Value.Create, back.Value.Stamp(), back.Value.Index()})
		}
		if _, _, err := DecodePlain(b[:rapid.IntRange(0, 10).Draw(t, "cut")]); err == nil {
			t.Fatal("a truncated cell was accepted")
		}
	})
}

// TestAppendPlain checks that the fast path produces the same bytes as decoding and encoding.
func TestAppendPlain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := anyCell(t)
		if rapid.Bool().Draw(t, "plain") {
			c.Value.Intent, c.Value.Holding, c.Value.Tags, c.Value.Undo = nil, Holding{}, nil, nil
		}
		b := AppendCell(nil, &c)
		_, want, err := DecodePlain(b)
		require.NoError(t, err)
		got, data, plain := AppendPlain([]byte("x"), b)
		require.Equal(t, want, plain)
		if !plain {
			require.Equal(t, "x", string(got))
			return
		}
		brief, err := DecodeBrief(b)
		require.NoError(t, err)
		require.Equal(t, AppendCell([]byte("x"), &brief), append(got, data...))
		_, _, plain = AppendPlain(nil, b[:rapid.IntRange(0, len(b)-len(data)-1).Draw(t, "cut")])
		require.False(t, plain, "a truncated cell was accepted")
	})
}

// AppendPlain must reject the lineages that DecodeBrief rejects, and must not allocate.
func TestAppendPlainRejectsInvalidLineage(t *testing.T) {
	of := func(times ...uint64) []byte {
		var c Cell
		for _, at := range times {
			c.Value.Lineage = append(c.Value.Lineage, Past{Write: Ballot{Time: at}})
		}
		return AppendCell(nil, &c)
	}
	var long []uint64
	for at := uint64(maxEncodedLineage + 1); at > 0; at-- {
		long = append(long, at)
	}
	for _, b := range [][]byte{of(1, 2), of(long...)} {
		_, err := DecodeBrief(b)
		require.Error(t, err)
		_, _, plain := AppendPlain(nil, b)
		require.False(t, plain)
	}
	b, room, plain := of(2, 1), make([]byte, 0, 128), false
	require.Zero(t, testing.AllocsPerRun(10, func() { _, _, plain = AppendPlain(room, b) }))
	require.True(t, plain)
}

// TestDecodeOver checks that nothing of the previous cell remains.
func TestDecodeOver(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var got Cell
		for range 3 {
			c := anyCell(t)
			b := AppendCell(nil, &c)
			want, err := DecodeCell(b)
			require.NoError(t, err)
			require.NoError(t, got.DecodeOver(b))
			require.Equal(t, want, got)
		}
		require.Error(t, got.DecodeOver([]byte{cellVersion}))
		require.Zero(t, got)
	})
}
