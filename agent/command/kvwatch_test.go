package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// noisyFeed is a backend whose feed adds the key "a/idle" to every report of changes.
type noisyFeed struct{ *memory.Store }

func (f noisyFeed) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	got, err := f.Store.Changes(ctx, q)
	if err == nil && len(got.Keys) > 0 {
		got.Keys = append(got.Keys, "a/idle")
	}
	return got, err
}

// watchedAgent is an agent for kv watch. It answers 503 to requests under the path in failing.
type watchedAgent struct {
	*httptest.Server
	t       *testing.T
	store   backend.Backend
	failing atomic.Pointer[string]
}

func newWatchedStore(t *testing.T) *memory.Store {
	store := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func startWatchedAgent(t *testing.T, store backend.Backend) *watchedAgent {
	a := &watchedAgent{t: t, store: store}
	handler := httpapi.New(httpapi.Config{Backend: store, Admin: &scripted{}})
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path := a.failing.Load(); path != nil && strings.HasPrefix(r.URL.Path, *path) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		a.Close()
		require.NoError(t, handler.Close())
	})
	return a
}

// put writes a key, and returns the line that kv watch prints for it.
func (a *watchedAgent) put(key string) string {
	index, err := a.store.Put(a.t.Context(), key, []byte("v\n"), backend.PutOptions{})
	require.NoError(a.t, err)
	return fmt.Sprintf("put\t%d\t%s\n", index, key)
}

// once runs kv watch -once on the prefix a/.
func (a *watchedAgent) once(args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = run(a.t.Context(), append([]string{"kv", "watch", "a/", "-once", "-http-addr", a.URL}, args...), nil, &out, &errs)
	return code, out.String(), errs.String()
}

// watchOutput collects a stream of a running command.
type watchOutput struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *watchOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *watchOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func (o *watchOutput) await(t *testing.T, want string) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(o.String(), want) }, untilDeadline, time.Millisecond, "waiting for %q", want)
}

// follow starts kv watch on the prefix a/. stop interrupts it and requires that it succeeds.
func (a *watchedAgent) follow(args ...string) (stdout, stderr *watchOutput, stop func()) {
	stdout, stderr = &watchOutput{}, &watchOutput{}
	ctx, cancel := context.WithCancel(a.t.Context())
	code := make(chan int, 1)
	go func() {
		code <- run(ctx, append([]string{"kv", "watch", "a/", "-http-addr", a.URL}, args...), nil, stdout, stderr)
	}()
	stderr.await(a.t, "watching the keys")
	return stdout, stderr, func() {
		cancel()
		require.Zero(a.t, <-code, stderr.String())
	}
}

func TestWatchPrintsEachChangeOnce(t *testing.T) {
	a := startWatchedAgent(t, noisyFeed{newWatchedStore(t)})
	a.put("a/idle")
	stdout, stderr, stop := a.follow()
	a.put("b/other")
	want := a.put("a/k")
	stdout.await(t, want)
	require.NoError(t, a.store.Delete(t.Context(), "a/k", backend.DeleteOptions{}))
	want += "delete\t-\ta/k\n"
	stdout.await(t, want)
	want += a.put("a/idle")
	stdout.await(t, want)
	stop()
	require.Equal(t, want, stdout.String())

	_, cursor, _ := strings.Cut(stderr.String(), "-cursor ")
	missed := a.put("a/later")
	code, out, _ := a.once("-cursor", strings.TrimSpace(cursor))
	require.Zero(t, code)
	require.Contains(t, out, missed)
	require.NotContains(t, out, "a/k")
}

// A change whose key could not be read must not be lost.
func TestWatchRetries(t *testing.T) {
	a := startWatchedAgent(t, newWatchedStore(t))
	stdout, stderr, stop := a.follow()
	a.failing.Store(new("/v1/kv/"))
	want := a.put("a/k")
	stderr.await(t, "retrying")
	a.failing.Store(nil)
	stderr.await(t, "continuing at "+a.URL)
	stop()
	require.Equal(t, want, stdout.String())

	a.failing.Store(new("/"))
	code, _, errs := a.once("-timeout", "50ms")
	require.Equal(t, exitFailed, code, errs)
}

func TestWatchFailsOver(t *testing.T) {
	a := startWatchedAgent(t, newWatchedStore(t))
	b := startWatchedAgent(t, a.store)
	stdout, stderr, stop := a.follow("-fallback-addr", b.URL)
	a.failing.Store(new("/"))
	a.CloseClientConnections()
	stdout.await(t, a.put("a/k"))
	stderr.await(t, "continuing at "+b.URL)
	stop()
}

// failingWriter fails like a closed pipe or a full disk.
type failingWriter struct{ err error }

func (f failingWriter) Write([]byte) (int, error) { return 0, f.err }

func TestWatchCursorFile(t *testing.T) {
	store := newWatchedStore(t)
	a, file := startWatchedAgent(t, store), filepath.Join(t.TempDir(), "cursor")
	expect := func(wantCode int, wantOut, wantErr string) {
		t.Helper()
		code, out, errs := a.once("-cursor-file", file)
		require.Equal(t, wantCode, code, errs)
		require.Equal(t, wantOut, out)
		require.Contains(t, errs, wantErr)
	}
	a.put("a/before")
	expect(exitDone, "", "only marks the starting point")
	var want string
	for i := range backend.MaxChangedKeys + 1 {
		want += a.put(fmt.Sprintf("a/%05d", i))
	}
	for _, failure := range []error{syscall.EPIPE, syscall.ENOSPC} {
		args := []string{"kv", "watch", "a/", "-once", "-http-addr", a.URL, "-cursor-file", file}
		require.Equal(t, exitFailed, run(t.Context(), args, nil, failingWriter{failure}, io.Discard))
	}
	expect(exitDone, want, "")
	expect(exitDone, "", "")

	store.SetChangeLogSize(1)
	a.put("a/1")
	a.put("a/2")
	expect(exitTooOld, "", "delete "+file)
	file = filepath.Join(file+".missing", "cursor")
	expect(exitFailed, "", "-cursor-file: ")
}

func TestCursorFileForms(t *testing.T) {
	file := cursorFile(filepath.Join(t.TempDir(), "cursor"))
	read := func(text string) (backend.Cursor, error) {
		require.NoError(t, os.WriteFile(string(file), []byte(text), 0o600))
		return file.read()
	}
	for text, want := range map[string]backend.Cursor{"c-1_": "c-1_", "\ufeffc1\r\n": "c1", "\n c1\t\n\n": "c1", `"c1"` + "\n": "c1", "": "", "\r\n": ""} {
		got, err := read(text)
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got)
	}
	for _, text := range []string{"c1\nc2\n", `""`, `{"event":"cursor"}`, "c\x001\x00", "c\xff", strings.Repeat("c", 1<<20)} {
		_, err := read(text)
		require.ErrorContains(t, err, string(file), "%.20q", text)
	}
}

func TestWatchFormats(t *testing.T) {
	keys := []string{"a b", "gone", "\u202ex", `"q"`, "end "}
	entries := []*backend.Entry{{Key: "a b", ModifyIndex: 7, Value: []byte("1\t2")}, nil, nil, nil, nil}
	var text, lines strings.Builder
	require.NoError(t, (&changePrinter{w: &text, values: true}).printChanges(keys, entries))
	require.Equal(t, strings.Join([]string{
		`put|7|a b|"1\t2"`, `delete|-|gone`, `delete|-|"\u202ex"`, `delete|-|"\"q\""`, `delete|-|"end "`, "",
	}, "\n"), strings.ReplaceAll(text.String(), "\t", "|"))

	p := &changePrinter{w: &lines, json: true}
	require.NoError(t, p.printChanges(keys[:2], entries[:2]))
	require.NoError(t, p.printCursor("c1"))
	require.Equal(t, `{"event":"put","key":"a b","modify_index":7}
{"event":"delete","key":"gone"}
{"event":"cursor","cursor":"c1"}
`, lines.String())
}

func TestKnownIndexesAreBounded(t *testing.T) {
	var known knownIndexes
	require.True(t, known.update("first", 1))
	for i := range 2 * maxKnownKeys {
		known.update(fmt.Sprint(i), 1)
		require.Equal(t, i == 0, known.update("busy", 0))
	}
	require.LessOrEqual(t, len(known.recent)+len(known.older), 2*maxKnownKeys)
	require.True(t, known.update("first", 1))
}

func TestWatchRejectsBadInput(t *testing.T) {
	a := startWatchedAgent(t, newWatchedStore(t))
	for _, c := range []struct {
		args    []string
		code    int
		message string
	}{
		{[]string{"-cursor", ""}, exitUsage, "-cursor is empty"},
		{[]string{"-cursor-file", ""}, exitUsage, "-cursor-file is empty"},
		{[]string{"-cursor", "c", "-cursor-file", "f"}, exitUsage, "mutually exclusive"},
		{[]string{"-cursor", "c 1"}, exitUsage, "exactly as it was printed"},
		{[]string{"-cursor-file", t.TempDir()}, exitUsage, "not a regular file"},
		{[]string{"-fallback-addr", "ftp://x"}, exitUsage, "(-fallback-addr)"},
		{[]string{"-cursor", "nonsense"}, exitFailed, "cursor"},
	} {
		code, _, errs := a.once(c.args...)
		require.Equal(t, c.code, code, errs)
		require.Contains(t, errs, c.message)
		require.NotContains(t, errs, "retrying")
	}
}
