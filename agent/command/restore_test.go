package command

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// otherRing is the ID of the ring whose snapshots are restored.
const otherRing = "0123abcd"

// restoredRing is the backend of an agent that only counts its restores.
type restoredRing struct {
	*memory.Store
	status ringadmin.Status
	// These errors fail a call.
	statusErr, snapshotErr, restoreErr error
	// onSnapshot, if set, is called before a snapshot is sent.
	onSnapshot func()
	// laterStatus, if set, replaces status once a restore has begun.
	laterStatus *ringadmin.Status

	restores atomic.Int32
	// savedFiles is the number of files with earlier keys at the last restore.
	savedFiles atomic.Int32
}

type restoredAdmin struct {
	scripted
	ring *restoredRing
}

func (a *restoredAdmin) Status(context.Context) (*ringadmin.Status, error) {
	status := a.ring.status
	if a.ring.laterStatus != nil && a.ring.restores.Load() > 0 {
		status = *a.ring.laterStatus
	}
	return &status, a.ring.statusErr
}

func (r *restoredRing) Restore(_ context.Context, _ ringadmin.RestoreOptions, entries func(func(*backend.Entry) error) error) (int, error) {
	r.restores.Add(1)
	r.savedFiles.Store(int32(len(filesWithEarlierKeys())))
	if err := entries(func(*backend.Entry) error { return nil }); err != nil {
		return 0, err
	}
	return 1, r.restoreErr
}

// RestoreWithRecords lets the ring be a standby.
func (r *restoredRing) RestoreWithRecords(ctx context.Context, opts ringadmin.RestoreOptions,
	entries func(func(*backend.Entry) error) error, _ func(context.Context) error,
) (keys int, missed []string, err error) {
	keys, err = r.Restore(ctx, opts, entries)
	return keys, nil, err
}

// ReadInstant is reached only if the snapshot is to fail.
func (r *restoredRing) ReadInstant(context.Context, func(ringadmin.Instance) error) error {
	return r.snapshotErr
}

func filesWithEarlierKeys() []string {
	names, _ := filepath.Glob("*before-restore-*") // The pattern is valid.
	return names
}

func snapshotWithKey(t *testing.T, at time.Time, key string) []byte {
	var file bytes.Buffer
	info := &snapfile.Info{RingID: otherRing, Agent: "test", Time: at}
	require.NoError(t, snapfile.WriteEntries(&file, info, nil, func(take func(*jsonl.Entry) error) error {
		return take(&jsonl.Entry{Key: key, Value: []byte("v")})
	}))
	return file.Bytes()
}

func (r *restoredRing) restore(ctx context.Context, t *testing.T, args string) (int, string) {
	return r.run(ctx, t, "snapshot restore "+args)
}

// run runs a command in a new working directory, and returns the exit code and the output. That directory has
// a snapshot that is an hour old in ring.snap and in the folder target, and a truncated one in cut.snap and the folder cut.
func (r *restoredRing) run(ctx context.Context, t *testing.T, args string) (int, string) {
	t.Chdir(t.TempDir())
	at := time.Now().UTC().Add(-time.Hour)
	saved, current := snapshotWithKey(t, at, "saved"), snapshotWithKey(t, at, "current")
	scheduled := fmt.Sprintf("chord-%s-%s-aaaaaaaa.snap", otherRing, at.Format(backup.StampLayout))
	cut := saved[:len(saved)-1]
	for path, content := range map[string][]byte{"ring.snap": saved, "target/" + scheduled: saved, "cut.snap": cut, "cut/" + scheduled: cut} {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, content, 0o600))
	}
	r.Store = memory.New(backend.DefaultLimits())
	handler := httpapi.New(httpapi.Config{Backend: r, Admin: &restoredAdmin{ring: r}})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method != http.MethodGet || req.URL.Path != "/v1/snapshot" || r.snapshotErr != nil {
			handler.ServeHTTP(w, req)
			return
		}
		if r.onSnapshot != nil {
			r.onSnapshot()
		}
		_, _ = w.Write(current) // The command verifies it.
	}))
	defer func() {
		server.Close()
		require.NoError(t, handler.Close())
		require.NoError(t, r.Close())
	}()
	var out bytes.Buffer
	code := run(ctx, strings.Fields(args+" -http-addr "+server.URL), nil, &out, &out)
	return code, out.String()
}

func injected(code backend.Code) error { return backend.Errorf(code, "", "injected failure") }

// TestEarlierKeysStayUntilNobodyNeedsThem covers the file that a restore with -replace saves first.
func TestEarlierKeysStayUntilNobodyNeedsThem(t *testing.T) {
	for name, tc := range map[string]struct {
		ring *restoredRing
		kept bool
	}{
		"success":                 {&restoredRing{}, false},
		"invalid":                 {&restoredRing{restoreErr: injected(backend.Invalid)}, false},
		"too large":               {&restoredRing{restoreErr: injected(backend.TooLarge)}, false},
		"unauthorized":            {&restoredRing{restoreErr: injected(backend.Unauthorized)}, false},
		"too large after a start": {&restoredRing{restoreErr: injected(backend.TooLarge), status: ringadmin.Status{Halted: true}}, true},
		"invalid without status":  {&restoredRing{restoreErr: injected(backend.Invalid), statusErr: injected(backend.Internal)}, true},
		"unknown outcome":         {&restoredRing{restoreErr: injected(backend.UnknownOutcome)}, true},
		"no quorum":               {&restoredRing{restoreErr: injected(backend.NoQuorum)}, true},
		"internal error":          {&restoredRing{restoreErr: injected(backend.Internal)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			code, out := tc.ring.restore(t.Context(), t, "-replace ring.snap")
			require.Equal(t, tc.ring.restoreErr == nil, code == 0, out)
			require.EqualValues(t, 1, tc.ring.savedFiles.Load(), out)
			require.Equal(t, tc.kept, strings.Contains(out, "The earlier keys are in"), out)
			require.Equal(t, tc.kept, len(filesWithEarlierKeys()) == 1, out)
		})
	}

	// A standby's earlier keys may include writes that the other ring lacks.
	code, out := (&restoredRing{}).restore(t.Context(), t, "-replace -standby -yes -at latest target")
	require.Zero(t, code, out)
	require.Len(t, filesWithEarlierKeys(), 1)
}

func TestFailedPromotionRemovesItsMarkOnlyFromAStandby(t *testing.T) {
	standby := ringadmin.Status{RingID: "4567cdef", Halted: true, Standby: &ringadmin.StandbyStatus{Of: otherRing}}
	for name, tc := range map[string]struct {
		failure backend.Code
		later   ringadmin.Status
		marks   int
	}{
		"refused":                     {backend.Unauthorized, standby, 0},
		"refused after a start":       {backend.Invalid, ringadmin.Status{Halted: true}, 1},
		"promoted by another command": {backend.Invalid, ringadmin.Status{}, 1},
		"unknown outcome":             {backend.UnknownOutcome, standby, 1},
	} {
		t.Run(name, func(t *testing.T) {
			ring := &restoredRing{status: standby, laterStatus: &tc.later, restoreErr: injected(tc.failure)}
			code, out := ring.restore(t.Context(), t, "-at latest target")
			require.NotZero(t, code, out)
			require.EqualValues(t, 1, ring.restores.Load(), out)
			marks, err := filepath.Glob("target/replaced-*")
			require.NoError(t, err)
			require.Len(t, marks, tc.marks, out)
		})
	}
}

// The first command may yet succeed. Both give their promotion the same time, because the last point is an hour old.
func TestRefusedPromotionKeepsTheMarkOfAnotherCommand(t *testing.T) {
	standby := ringadmin.Status{RingID: "4567cdef", Halted: true, Standby: &ringadmin.StandbyStatus{Of: otherRing}}
	first := &restoredRing{status: standby, restoreErr: injected(backend.UnknownOutcome)}
	_, out := first.restore(t.Context(), t, "-at latest target")
	target, err := filepath.Abs("target")
	require.NoError(t, err)
	marks := func() []string {
		names, err := filepath.Glob(filepath.Join(target, "replaced-*"))
		require.NoError(t, err)
		return names
	}
	before := marks()
	require.Len(t, before, 1, out)

	second := &restoredRing{status: standby, restoreErr: injected(backend.Unauthorized)}
	_, out = second.restore(t.Context(), t, "-at latest "+target)
	require.Contains(t, out, "has refused the promotion")
	require.Equal(t, before, marks())
}

// The target's only point is an hour old.
func TestRestoreOfAnEarlierPointThanRequested(t *testing.T) {
	for args, want := range map[string]struct{ warns, keeps bool }{
		"-replace -at 59m30s target":   {false, true},
		"-replace -at latest target":   {false, true},
		"-replace -yes -at 10m target": {true, true},
		"-at 10m target":               {true, false}, // An empty ring has nothing to lose.
	} {
		t.Run(args, func(t *testing.T) {
			code, out := (&restoredRing{}).restore(t.Context(), t, args)
			require.Zero(t, code, out)
			require.Equal(t, want.warns, strings.Contains(out, "the increments do not explain that"), out)
			require.Equal(t, want.keeps, len(filesWithEarlierKeys()) == 1, out)
		})
	}
}

func TestRevertToAnEarlierPointThanRequested(t *testing.T) {
	const revert = "snapshot revert -prefix saved -at 10m target"
	for args, stops := range map[string]bool{revert: false, revert + " -apply": true, revert + " -apply -yes": false} {
		t.Run(args, func(t *testing.T) {
			code, out := (&restoredRing{}).run(t.Context(), t, args)
			require.Contains(t, out, "the increments do not explain that")
			require.Equal(t, stops, code != 0, out)
			require.Equal(t, stops, strings.Contains(out, "nothing was changed; add -yes"), out)
		})
	}
}

func TestRestoreWithoutEarlierKeys(t *testing.T) {
	closed := backend.Errorf(backend.NotReady, "", "%s", phrase.RingClosed)
	for name, tc := range map[string]struct {
		ring  *restoredRing
		args  string
		warns bool
	}{
		"no -replace":           {&restoredRing{}, "ring.snap", false},
		"no status":             {&restoredRing{statusErr: injected(backend.Unauthorized)}, "ring.snap", false},
		"-no-save":              {&restoredRing{}, "-replace -no-save ring.snap", false},
		"the ring is closed":    {&restoredRing{snapshotErr: closed}, "-replace ring.snap", false},
		"-no-save at a standby": {&restoredRing{}, "-replace -no-save -standby -yes -at latest target", false},
		"the save fails":        {&restoredRing{snapshotErr: injected(backend.Internal)}, "-replace ring.snap", true},
	} {
		t.Run(name, func(t *testing.T) {
			code, out := tc.ring.restore(t.Context(), t, tc.args)
			require.Zero(t, code, out)
			require.EqualValues(t, 1, tc.ring.restores.Load())
			require.Zero(t, tc.ring.savedFiles.Load())
			require.Equal(t, tc.warns, strings.Contains(out, "could not be saved"), out)
			require.NotContains(t, out, "keeping")
		})
	}
}

func TestInterruptedSaveStopsTheRestore(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ring := &restoredRing{onSnapshot: cancel}
	code, out := ring.restore(ctx, t, "-replace ring.snap")
	require.NotZero(t, code, out)
	require.NotContains(t, out, "If the restore fails")
	require.Zero(t, ring.restores.Load())
	require.Empty(t, filesWithEarlierKeys())
}

func TestRestoreThatMustNotReachTheRing(t *testing.T) {
	standbyAt := func(point string, age time.Duration) *restoredRing {
		held := &ringadmin.StandbyStatus{Of: otherRing, Point: point, Time: time.Now().Add(-age)}
		return &restoredRing{status: ringadmin.Status{Halted: true, Standby: held}}
	}
	for name, tc := range map[string]struct {
		ring       *restoredRing
		args, want string
	}{
		"a missing file":        {&restoredRing{}, "-replace missing.snap", "no such file"},
		"a truncated file":      {&restoredRing{}, "-replace cut.snap", "nothing was changed"},
		"no file":               {&restoredRing{}, "-replace", "expected either FILE or -abandon"},
		"a file and -abandon":   {&restoredRing{}, "-replace -abandon ring.snap", "expected either FILE or -abandon"},
		"a point and -abandon":  {&restoredRing{}, "-replace -abandon -at latest target", "takes neither"},
		"a mistyped time":       {&restoredRing{}, "-replace -at yesteryear target", "yesteryear"},
		"a missing target":      {&restoredRing{}, "-replace -at latest missing", "nothing was changed"},
		"a truncated point":     {&restoredRing{}, "-replace -at latest cut", "nothing was changed"},
		"a point far too early": {&restoredRing{}, "-replace -at 10m target", "the increments do not explain that"},
		"no status":             {&restoredRing{statusErr: injected(backend.Internal)}, "-replace -at latest target", "injected failure"},

		"a file over a standby":         {standbyAt("bbbbbbbb", time.Minute), "ring.snap", "the ring is a standby"},
		"abandoning a standby":          {standbyAt("bbbbbbbb", time.Minute), "-abandon", "the ring is a standby"},
		"promotion to an earlier point": {standbyAt("bbbbbbbb", time.Minute), "-yes -at latest target", "files have been lost"},
		"update to an earlier point":    {standbyAt("bbbbbbbb", time.Minute), "-standby -at latest target", "there is nothing newer"},
		"update to a truncated point":   {standbyAt("bbbbbbbb", 2*time.Hour), "-standby -at latest cut", "nothing was changed"},
		"opening half an update":        {standbyAt("", time.Hour), "-yes -at standby", "holds no complete point"},
		"opening what is no standby":    {&restoredRing{}, "-yes -at standby", "is no standby"},
		"opening beside a live ring":    {standbyAt("bbbbbbbb", 0), "-at standby", "add -yes"},

		"a follower that replaces":   {&restoredRing{}, "-replace -standby -every 5m -at latest target", "would delete the keys"},
		"opening with -replace":      {standbyAt("bbbbbbbb", time.Hour), "-replace -yes -at standby", "reads no files"},
		"a standby without -at":      {&restoredRing{}, "-replace -standby ring.snap", "-standby requires -at"},
		"a standby of a silent ring": {&restoredRing{}, "-replace -standby -at latest target", "add -yes"},
		"a standby of itself": {
			&restoredRing{status: ringadmin.Status{RingID: otherRing}}, "-replace -standby -yes -at latest target", "its own standby",
		},
		"a standby with unsaved keys": {
			&restoredRing{snapshotErr: injected(backend.Internal)}, "-replace -standby -yes -at latest target", "could not be saved",
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, out := tc.ring.restore(t.Context(), t, tc.args)
			require.Contains(t, out, tc.want)
			require.Zero(t, tc.ring.restores.Load())
		})
	}
}
