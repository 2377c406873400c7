package chord

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
)

// restoreBulk replaces the ring's keys with about size bytes that do not compress.
func restoreBulk(t *testing.T, n *Node, size int) error {
	opts := backend.RestoreOptions{Replace: true, Keys: size / bulkValueBytes, Bytes: int64(size)}
	_, err := n.Restore(t.Context(), opts, func(take func(*backend.Entry) error) error {
		random := rand.NewChaCha8([32]byte{})
		for i := range opts.Keys {
			e := &backend.Entry{Key: fmt.Sprint("restored/", i), Value: make([]byte, bulkValueBytes)}
			_, _ = random.Read(e.Value)
			if err := take(e); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

func TestRestoreDeletesNothingWithoutRoom(t *testing.T) {
	t.Parallel()
	const small, large, size = 16 << 20, 1 << 30, 12 << 20
	for name, c := range map[string]struct {
		disks    []int64
		lastDown bool
		// refusal is part of the error, or empty if the restore succeeds.
		refusal string
	}{
		"one of one is small":    {disks: []int64{small}, refusal: `"m0" lacks about`},
		"one of two is small":    {disks: []int64{large, small}, refusal: `"m1" lacks about`},
		"two of three are small": {disks: []int64{large, small, small}, refusal: `"m2" lacks about`},
		"one small, one down":    {disks: []int64{large, small, large}, lastDown: true, refusal: `"m1" lacks about`},
		"one of three is small":  {disks: []int64{large, large, small}},
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes := openMembers(t, len(c.disks), len(c.disks), func(i int, cfg *Config) { useSmallDisk(cfg, quotafs.New(c.disks[i])) })
			for _, n := range nodes {
				waitReady(t, n)
			}
			put(t, nodes[0], "old", "old")
			if c.lastDown {
				require.NoError(t, nodes[len(nodes)-1].Close())
			}
			err := restoreBulk(t, nodes[0], size)
			if c.refusal == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, backend.ErrTooLarge)
			require.ErrorContains(t, err, c.refusal)
			require.Equal(t, map[string]int{"old": 1}, countByValue(t, hostAt(t, nodes[0])))
		})
	}
}

// The space of the keys that a restore deletes counts as room.
func TestRestoreReplacesTheKeysOfAFullDisk(t *testing.T) {
	t.Parallel()
	nodes, _ := openOnSmallDisks(t, 1)
	keys := fillDisk(t, nodes[0])
	require.NoError(t, restoreBulk(t, nodes[0], len(keys)*bulkValueBytes*3/4))
	requireNoBulk(t, nodes[0])
}
