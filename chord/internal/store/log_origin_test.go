package store

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogOriginPrecedesEveryCell(t *testing.T) {
	opts := Options{Dir: t.TempDir()}
	s := mustOpen(t, opts)
	putMany(t, s, "k", 0, 2)
	s = reopen(t, s, opts)
	putMany(t, s, "k", 2, 1)
	origin, ok := s.LogOrigin()
	require.True(t, ok)
	require.Equal(t, []string{"k0", "k1", "k2"}, keysAfter(t, s, origin))
}

func TestLogHasNoOriginOnceTrimmed(t *testing.T) {
	s := mustOpen(t, Options{Memory: true, logBytes: 4 << 10})
	for i := range 100 {
		putMany(t, s, "k", 10*i, 10)
	}
	_, ok := s.LogOrigin()
	require.False(t, ok)
}
