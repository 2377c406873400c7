package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConfigValidation(t *testing.T) {
	for _, n := range []int{0, 101} {
		_, err := New(Config{Binary: "x", Dir: t.TempDir(), Members: n})
		require.ErrorContains(t, err, "must be 1 to 100")
	}
	for _, n := range []int{-1, 4} {
		_, err := New(Config{Binary: "x", Dir: t.TempDir(), Members: 3, Founders: n})
		require.ErrorContains(t, err, "invalid number of founders")
	}
	c, err := New(Config{Binary: "x", Dir: t.TempDir(), Members: 3, Founders: 2})
	require.NoError(t, err)
	require.Len(t, c.Founders(), 2)
	require.Contains(t, strings.Join(c.Members[1].Args(), " "), "-expect 2")
	require.NotContains(t, c.Members[2].Args(), "-expect", "a joining member must not bootstrap a ring")
	require.NoError(t, c.Close())

	c, err = New(Config{Binary: "/nowhere/at/all", Dir: t.TempDir(), Members: 1})
	require.NoError(t, err)
	require.ErrorIs(t, c.Start(t.Context()), os.ErrNotExist)
	m := c.Members[0]
	require.ErrorContains(t, m.Kill(), "not running")
	require.ErrorContains(t, m.Stop(), "not running")
	require.ErrorContains(t, m.Freeze(), "not running")
	require.NoError(t, c.Close())
	require.NoError(t, c.Close())
}

func TestZones(t *testing.T) {
	c, err := New(Config{Binary: "x", Dir: t.TempDir(), Members: 5, Zones: []string{"east", "west", "north"}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	inside, outside := SplitZone(c.Members, "west")
	require.Equal(t, "b, e", names(inside))
	require.Equal(t, "a, c, d", names(outside))
	require.Contains(t, strings.Join(c.Members[1].Args(), " "), "-zone west")
	c.Members[1].Zone = ""
	require.NotContains(t, c.Members[1].Args(), "-zone", "earlier releases reject the flag")
}
