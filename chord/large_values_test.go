package chord

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// A narrowDisk is a file system on which a sync takes a time in proportion to the bytes that it makes durable.
type narrowDisk struct {
	vfs.FS
	perMiB time.Duration
}

func (d narrowDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	return &narrowFile{File: f, perMiB: d.perMiB}, err
}

func (d narrowDisk) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.ReuseForWrite(old, name, category)
	return &narrowFile{File: f, perMiB: d.perMiB}, err
}

type narrowFile struct {
	vfs.File
	perMiB   time.Duration
	unsynced atomic.Int64
}

func (f *narrowFile) Write(p []byte) (int, error) {
	f.unsynced.Add(int64(len(p)))
	return f.File.Write(p)
}

func (f *narrowFile) Sync() error {
	if mib := f.unsynced.Swap(0) >> 20; mib > 0 {
		<-time.After(time.Duration(mib) * f.perMiB)
	}
	return f.File.Sync()
}

func (f *narrowFile) SyncData() error { return f.Sync() }

// Twelve writers store the largest values on disks that write 32 MiB a second. All succeed, and each renewal takes
// less than the two thirds of its TTL that the holder of a lock waits for it.
func TestLargeValuesDelayNoRenewal(t *testing.T) {
	const writers = 12
	value := make([]byte, backend.DefaultMaxValueSize)
	rand.Read(value)
	for name, write := range map[string]func(ctx context.Context, n *Node, key string) error{
		"Put": func(ctx context.Context, n *Node, key string) error {
			_, err := n.Put(ctx, key, value, backend.PutOptions{})
			return err
		},
		"Txn": func(ctx context.Context, n *Node, key string) error {
			return backend.Update(ctx, n, map[string][]byte{key: value[:len(value)/2], key + "/more": value[len(value)/2:]})
		},
		"Commit": func(ctx context.Context, n *Node, key string) error {
			return backend.Transact(ctx, n, backend.TxOptions{}, func(tx backend.Tx) error { return tx.Put(ctx, key, value, backend.PutOptions{}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) {
					cfg.Memory, cfg.DataDir, cfg.env.FS = false, "data", narrowDisk{vfs.NewMem(), time.Second / 32}
				})
				for _, n := range nodes {
					waitReady(t, n)
				}
				id := newSession(t, nodes[0], backend.SessionOptions{TTL: time.Hour})
				writing, done := context.WithCancel(t.Context())
				var all sync.WaitGroup
				for w := range writers {
					all.Go(func() { assert.NoError(t, write(t.Context(), nodes[w%len(nodes)], fmt.Sprint("files/", w))) })
				}
				go func() {
					all.Wait()
					done()
				}()
				defer all.Wait()
				var took []time.Duration
				for writing.Err() == nil {
					<-time.After(50 * time.Millisecond)
					sent := time.Now()
					_, err := nodes[0].RenewSession(t.Context(), id)
					require.NoError(t, err)
					took = append(took, time.Since(sent))
				}
				require.Less(t, slices.Max(took), backend.MinFencedTTL*2/3)
			})
		})
	}
}
