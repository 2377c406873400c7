package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

type keyValues = map[string]string

var (
	// savedKeys are in the snapshot, and currentKeys in the ring. A session holds the keys that end in "held".
	savedKeys   = keyValues{"app/changed": "old", "app/held": "old", "app/lost": "old", "app/same": "same", "other": "old"}
	currentKeys = keyValues{
		"app": "new", "app/changed": "new", "app/held": "new", "app/new": "new", "app/new-held": "new", "app/same": "same", "other": "new",
	}
	// revertedKeys is the result of reverting "app/" with Delete.
	revertedKeys = keyValues{
		"app": "new", "app/changed": "old", "app/held": "new", "app/lost": "old", "app/new-held": "new", "app/same": "same", "other": "new",
	}
)

// interceptedBackend performs its calls one at a time, through a function that may also fail them.
type interceptedBackend struct {
	*memory.Store
	mu     sync.Mutex
	around func(op string, call func() error) error
}

func intercept[T any](b *interceptedBackend, op string, call func() (T, error)) (result T, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.around(op, func() (err error) {
		result, err = call()
		return err
	})
	if err != nil {
		return *new(T), err
	}
	return result, nil
}

func (b *interceptedBackend) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return intercept(b, "get", func() (*backend.Entry, error) { return b.Store.Get(ctx, key, opts) })
}

func (b *interceptedBackend) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return intercept(b, "list", func() (*backend.ListResult, error) { return b.Store.List(ctx, q) })
}

func (b *interceptedBackend) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	return intercept(b, "put", func() (uint64, error) { return b.Store.Put(ctx, key, value, opts) })
}

func (b *interceptedBackend) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	_, err := intercept(b, "delete", func() (any, error) { return nil, b.Store.Delete(ctx, key, opts) })
	return err
}

func undisturbed(_ string, call func() error) error { return call() }

func backendWith(t *testing.T, keys keyValues) *interceptedBackend {
	b := &interceptedBackend{Store: newFaultyBackend(t, backend.DefaultLimits()).Store, around: undisturbed}
	session, err := b.CreateSession(t.Context(), backend.SessionOptions{})
	require.NoError(t, err)
	for key, value := range keys {
		op := backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: []byte(value)}
		if strings.HasSuffix(key, "held") {
			op.Verb, op.Session = backend.VerbLock, session.ID
		}
		_, err = b.Txn(t.Context(), []backend.TxnOp{op})
		require.NoError(t, err)
	}
	return b
}

func (b *interceptedBackend) keys(t *testing.T) keyValues {
	page, err := b.Store.List(t.Context(), backend.ListQuery{Values: true})
	require.NoError(t, err)
	keys := keyValues{}
	for _, item := range page.Items {
		keys[item.Name] = string(item.Entry.Value)
	}
	return keys
}

func snapshotOf(t *testing.T, info snapfile.Info, keys keyValues) []byte {
	var file bytes.Buffer
	info.Agent, info.Time = "test", time.Now()
	records := []*jsonl.Entry{{Key: "app/record", Record: true}}
	require.NoError(t, snapfile.WriteEntries(&file, &info, records, func(take func(*jsonl.Entry) error) (err error) {
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			err = errors.Join(err, take(&jsonl.Entry{Key: key, Value: []byte(keys[key])}))
		}
		return err
	}))
	return file.Bytes()
}

func reverting(b backend.Backend, snapshot []byte) *Revert {
	content := func() io.Reader { return bytes.NewReader(snapshot) }
	return &Revert{Backend: b, Path: "ring.snap", Content: content, Selection: Selection{Only: "app/"}, Delete: true, Timeout: time.Minute}
}

// TestDeletingWithEachCallFailing fails the n-th call of a revert and of an import, for every n. Each key must have
// its earlier or its final value, nothing may be deleted before all is written, and the next run must finish the work.
func TestDeletingWithEachCallFailing(t *testing.T) {
	snapshot, failure := snapshotOf(t, snapfile.Info{}, savedKeys), backend.Errorf(backend.Internal, "", "injected failure")
	server := writeVaultSnapshot(t)
	export := writeJSONL(t, Entry{Key: "changed", Value: []byte("old")}, Entry{Key: "lost", Value: []byte("old")})
	for name, tc := range map[string]struct {
		run  func(context.Context, backend.Backend) error
		want keyValues
	}{
		"revert": {func(ctx context.Context, b backend.Backend) error {
			_, err := reverting(b, snapshot).Run(ctx)
			return err
		}, revertedKeys},
		"import": {func(ctx context.Context, b backend.Backend) error {
			m := importing(b, export)
			m.Prefix, m.Overwrite, m.Others = "app/", true, DeleteOthers
			_, err := m.Run(ctx)
			return err
		}, keyValues{"app": "new", "app/changed": "old", "app/lost": "old", "other": "new"}},
		"import of a server": {func(ctx context.Context, b backend.Backend) error {
			m := importingVault(b, server, DeleteOthers)
			m.Prefix = "app/"
			_, err := m.Run(ctx)
			return err
		}, keyValues{"app": "new", "app/core/keyring": "k", "other": "new"}},
	} {
		for n, reached := 0, true; reached; n++ {
			reached = false
			t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b, calls, failed := backendWith(t, currentKeys), 0, ""
					b.around = func(op string, call func() error) error {
						calls++
						if calls == n+1 {
							reached, failed = true, op
							return failure
						}
						if op == "delete" && reached && failed != "delete" {
							t.Errorf("a key is deleted after a failed %s", failed)
						}
						return call()
					}
					err := tc.run(t.Context(), b)
					require.Equal(t, reached, errors.Is(err, failure), err)
					keys := b.keys(t)
					for key, value := range currentKeys {
						require.Contains(t, []string{value, tc.want[key]}, keys[key], key)
					}

					b.around = undisturbed
					require.NoError(t, tc.run(t.Context(), b))
					require.Equal(t, tc.want, b.keys(t))
				})
			})
		}
	}
}

func TestRevertThatMustChangeNothing(t *testing.T) {
	whole := snapshotOf(t, snapfile.Info{}, savedKeys)
	from := func(snapshot []byte) func(*Revert) {
		return func(r *Revert) { r.Content = reverting(nil, snapshot).Content }
	}
	for want, change := range map[string]func(*Revert){
		"": func(r *Revert) { r.DryRun = true },
		"declined": func(r *Revert) {
			r.Confirm = func(context.Context, func(string) bool) error { return errors.New("declined") }
		},
		"may not read": func(r *Revert) {
			r.Filtered = func() bool { return true }
			r.Backend.(*interceptedBackend).around = func(op string, call func() error) error {
				if op == "get" {
					return backend.Errorf(backend.Unauthorized, "", "denied")
				}
				return call()
			}
		},
		"damaged":                     from(whole[:len(whole)-1]),
		"has no key that matches":     from(snapshotOf(t, snapfile.Info{}, keyValues{"other": "old"})),
		"holds only the keys under":   from(snapshotOf(t, snapfile.Info{Prefix: "app/c"}, keyValues{"app/changed": "old"})),
		snapfile.ErrIncrement.Error(): from(snapshotOf(t, snapfile.Info{Chain: snapfile.Chain{Increment: "inc"}}, savedKeys)),
	} {
		b := backendWith(t, currentKeys)
		r := reverting(b, whole)
		change(r)
		report, err := r.Run(t.Context())
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
		require.False(t, report.Applied, want)
		require.Equal(t, currentKeys, b.keys(t), want)
	}
}

func TestRevertChangesOnlyWhatItIsAskedTo(t *testing.T) {
	snapshot := snapshotOf(t, snapfile.Info{}, savedKeys)
	b, want := backendWith(t, currentKeys), maps.Clone(revertedKeys)
	r := reverting(b, snapshot)
	r.Delete, want["app/new"] = false, "new"
	_, err := r.Run(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, b.keys(t))

	b = backendWith(t, keyValues{"other": "new", "other/child": "new", "others": "new"})
	r = reverting(b, snapshot)
	r.Selection = Selection{Only: "other", Exact: true}
	_, err = r.Run(t.Context())
	require.NoError(t, err)
	require.Equal(t, keyValues{"other": "old", "other/child": "new", "others": "new"}, b.keys(t))
}

func TestRevertSparesWhatAnotherClientHasJustWritten(t *testing.T) {
	snapshot := snapshotOf(t, snapfile.Info{}, savedKeys)
	for _, key := range []string{"app/changed", "app/lost", "app/new"} {
		b := backendWith(t, currentKeys)
		r := reverting(b, snapshot)
		r.Confirm = func(ctx context.Context, _ func(string) bool) error {
			_, err := b.Put(ctx, key, []byte("theirs"), backend.PutOptions{})
			return err
		}
		_, err := r.Run(t.Context())
		require.ErrorContains(t, err, "modified concurrently", key)
		require.Equal(t, "theirs", b.keys(t)[key])
	}
}

func TestImportRemovesOnlyTheMarkOfADestination(t *testing.T) {
	const key, theirs = "v/" + hostkeys.Migration, `{"start":"2027-01-01T00:00:00Z"}`
	b := backendWith(t, keyValues{key: theirs})
	_, err := run(t, importingVault(b, writeVaultSnapshot(t), DeleteOthers))
	require.NoError(t, err)
	require.Equal(t, theirs, b.keys(t)[key])
}
