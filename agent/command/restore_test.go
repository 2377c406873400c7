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
	// replacesACLs is set once a restore has asked for that.
	replacesACLs atomic.Bool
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
// The folders periodic and named have it under the two kinds of names that snapshot save -every gives.
func (r *restoredRing) run(ctx context.Context, t *testing.T, args string) (int, string) {
	t.Chdir(t.TempDir())
	at := time.Now().UTC().Add(-time.Hour)
	saved, current := snapshotWithKey(t, at, "saved"), snapshotWithKey(t, at, "current")
	ending := at.Format(backup.StampLayout) + "-aaaaaaaa.snap"
	scheduled := fmt.Sprintf("chord-%s-%s", otherRing, ending)
	args = strings.ReplaceAll(args, "SCHEDULED", scheduled)
	cut := saved[:len(saved)-1]
	for path, content := range map[string][]byte{
		"ring.snap": saved, "target/" + scheduled: saved, "cut.snap": cut, "cut/" + scheduled: cut,
		"periodic/ring-" + ending: saved, "named/ring-" + otherRing + "-" + ending: saved,
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, content, 0o600))
	}
	r.Store = memory.New(backend.DefaultLimits())
	handler := httpapi.New(httpapi.Config{Backend: r, Admin: &restoredAdmin{ring: r}})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Query().Has("take-over") {
			r.replacesACLs.Store(true)
		}
		if req.URL.Path == "/v1/acl/policies" { // as in a ring without ACLs
			http.Error(w, phrase.ACLsDisabled, http.StatusUnauthorized)
			return
		}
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

func marksInTarget(t *testing.T) []string {
	marks, err := filepath.Glob("*/replaced-*")
	require.NoError(t, err)
	return marks
}

func TestOpeningAnotherRingsFilesNeedsAnIntent(t *testing.T) {
	rings := map[string]ringadmin.Status{
		"a new ring": {RingID: "4567cdef"},
		"a standby":  {RingID: "4567cdef", Halted: true, Standby: &ringadmin.StandbyStatus{Of: otherRing}},
	}
	for name, status := range rings {
		for flags, want := range map[string]struct{ restores, marks int }{
			"": {}, "-yes": {}, "-replace -yes": {}, "-take-over -drill": {}, "-drill": {1, 0}, "-take-over": {1, 1},
		} {
			t.Run(name+" "+flags, func(t *testing.T) {
				ring := &restoredRing{status: status}
				code, out := ring.restore(t.Context(), t, flags+" -at latest target")
				require.EqualValues(t, want.restores, ring.restores.Load(), out)
				require.Len(t, marksInTarget(t), want.marks, out)
				require.Equal(t, want.marks > 0, ring.replacesACLs.Load(), out)
				if want.restores > 0 {
					require.Zero(t, code, out)
					return
				}
				require.Equal(t, 2, code, out)
				require.Regexp(t, `(?s)-take-over.*-drill`, out)
				require.Empty(t, filesWithEarlierKeys())
			})
		}
	}
}

// The other ring looks for a mark only in its snapshot_dir.
func TestTakeoverMarksOrRefuses(t *testing.T) {
	for source, canMark := range map[string]bool{
		"-at latest target": true, "-at standby target": true,
		"target/SCHEDULED": false, "-at latest periodic": false, "-at latest named": false, "ring.snap": false, "-at standby": false,
	} {
		newRing := func() *restoredRing {
			ring := &restoredRing{status: ringadmin.Status{RingID: "4567cdef"}}
			if strings.Contains(source, "standby") {
				ring.status.Standby = &ringadmin.StandbyStatus{Of: otherRing, Point: "bbbbbbbb"}
			}
			return ring
		}
		t.Run(source, func(t *testing.T) {
			ring := newRing()
			code, out := ring.restore(t.Context(), t, "-yes -take-over "+source)
			require.Equal(t, canMark, code == 0, out)
			require.Equal(t, canMark, ring.replacesACLs.Load(), out)
			require.Equal(t, canMark, len(marksInTarget(t)) == 1, out)
			require.Equal(t, !canMark, strings.Contains(out, "add -no-mark"), out)
			if canMark {
				return
			}
			require.Zero(t, ring.restores.Load())
			ring = newRing()
			code, out = ring.restore(t.Context(), t, "-take-over -no-mark "+source)
			require.Zero(t, code, out)
			require.True(t, ring.replacesACLs.Load())
			require.Empty(t, marksInTarget(t))
			require.Contains(t, out, "create an empty file named replaced-"+otherRing)
		})
	}
}

func TestRestoreWithoutAnIntentSaysThatTheOtherRingGoesOn(t *testing.T) {
	for args, says := range map[string]bool{"ring.snap": true, "target/SCHEDULED": true, "-at latest periodic": true, "-drill ring.snap": false} {
		code, out := (&restoredRing{status: ringadmin.Status{RingID: "4567cdef"}}).restore(t.Context(), t, args)
		require.Zero(t, code, out)
		require.Equal(t, says, strings.Contains(out, "does not stop that ring"), out)
		require.Empty(t, marksInTarget(t))
	}
}

func TestOldAgentOpensNoStandbyWithoutACLs(t *testing.T) {
	for flags, restores := range map[string]int{"-yes": 0, "-unprotected": 1} {
		ring := &restoredRing{status: ringadmin.Status{Version: "0.7.0", Standby: &ringadmin.StandbyStatus{Of: otherRing, Point: "bbbbbbbb"}}}
		_, out := ring.restore(t.Context(), t, flags+" -at standby -drill")
		require.EqualValues(t, restores, ring.restores.Load(), out)
		require.Equal(t, restores == 0, strings.Contains(out, "add -unprotected"), out)
	}
}

func TestRingNeverMarksItself(t *testing.T) {
	for _, args := range []string{"-at latest target", "-take-over -at latest target", "-take-over -at latest periodic", "-take-over ring.snap"} {
		ring := &restoredRing{status: ringadmin.Status{RingID: otherRing}}
		code, out := ring.restore(t.Context(), t, args)
		require.Zero(t, code, out)
		require.Equal(t, strings.Contains(args, "-take-over"), strings.Contains(out, "nothing to take over"), out)
		require.False(t, ring.replacesACLs.Load(), "that would revive the tokens that it has revoked")
		require.Empty(t, marksInTarget(t))
	}
}

// The agent may yet finish the restore.
func TestFailedTakeoverKeepsItsMark(t *testing.T) {
	ring := &restoredRing{status: ringadmin.Status{RingID: "4567cdef"}, restoreErr: injected(backend.UnknownOutcome)}
	code, out := ring.restore(t.Context(), t, "-take-over -at latest target")
	require.NotZero(t, code, out)
	require.Len(t, marksInTarget(t), 1)
	require.Contains(t, out, "snapshot forget -promotion")
}

// No ring has taken over, so the other one must stay in service.
func TestRefusedTakeoverLeavesNoMark(t *testing.T) {
	for _, code := range []backend.Code{backend.Invalid, backend.TooLarge, backend.Unauthorized, backend.Conflict, backend.NotReady, backend.NoQuorum} {
		ring := &restoredRing{status: ringadmin.Status{RingID: "4567cdef"}, restoreErr: injected(code)}
		exit, out := ring.restore(t.Context(), t, "-take-over -at latest target")
		require.NotZero(t, exit, out)
		require.Empty(t, marksInTarget(t), out)
	}
}

func TestTakeoverWithoutAMarkNeedsItsOwnFlag(t *testing.T) {
	unwritable := ringadmin.Status{RingID: "4567cdef", RingName: strings.Repeat("n", 300)} // No file can have such a name.
	for flags, restores := range map[string]int{"": 0, "-yes": 0, "-no-mark": 1} {
		ring := &restoredRing{status: unwritable}
		_, out := ring.restore(t.Context(), t, flags+" -take-over -at latest target")
		require.EqualValues(t, restores, ring.restores.Load(), out)
		require.Equal(t, restores == 0, strings.Contains(out, "add -no-mark"), out)
		require.Equal(t, restores == 1, strings.Contains(out, "create an empty file named replaced-"+otherRing), out)
	}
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
			code, out := (&restoredRing{status: ringadmin.Status{RingID: otherRing}}).restore(t.Context(), t, args)
			require.Zero(t, code, out)
			require.Equal(t, want.warns, strings.Contains(out, "there are only snapshots"), out)
			require.Equal(t, want.keeps, len(filesWithEarlierKeys()) == 1, out)
		})
	}
}

func TestRevertToAnEarlierPointThanRequested(t *testing.T) {
	const revert = "snapshot revert -prefix saved -at 10m target"
	for args, stops := range map[string]bool{revert: false, revert + " -apply": true, revert + " -apply -yes": false} {
		t.Run(args, func(t *testing.T) {
			code, out := (&restoredRing{}).run(t.Context(), t, args)
			require.Contains(t, out, "there are only snapshots")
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
		"the save fails":        {&restoredRing{snapshotErr: injected(backend.Internal)}, "-replace -yes ring.snap", true},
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
		"a truncated point":     {&restoredRing{}, "-replace -take-over -at latest cut", "nothing was changed"},
		"a point far too early": {&restoredRing{}, "-replace -take-over -at 10m target", "there are only snapshots"},
		"no status":             {&restoredRing{statusErr: injected(backend.Internal)}, "-replace -at latest target", "injected failure"},

		"a file over a standby":         {standbyAt("bbbbbbbb", time.Minute), "ring.snap", "the ring is a standby"},
		"abandoning a standby":          {standbyAt("bbbbbbbb", time.Minute), "-abandon", "the ring is a standby"},
		"promotion to an earlier point": {standbyAt("bbbbbbbb", time.Minute), "-yes -at latest target", "files have been lost"},
		"update to an earlier point":    {standbyAt("bbbbbbbb", time.Minute), "-standby -at latest target", "there is nothing newer"},
		"update to a truncated point":   {standbyAt("bbbbbbbb", 2*time.Hour), "-standby -at latest cut", "nothing was changed"},
		"opening half an update":        {standbyAt("", time.Hour), "-yes -at standby", "holds no complete point"},
		"opening what is no standby":    {&restoredRing{}, "-yes -at standby", "is no standby"},
		"opening beside a live ring":    {standbyAt("bbbbbbbb", 0), "-take-over -no-mark -at standby", "add -yes"},
		"opening without an intent":     {standbyAt("bbbbbbbb", time.Hour), "-yes -at standby", "-take-over"},

		"a drill with a folder to mark":  {standbyAt("bbbbbbbb", time.Hour), "-drill -at standby target", "only for the mark"},
		"-unprotected without a standby": {&restoredRing{}, "-unprotected ring.snap", "requires -at standby"},

		"a follower that replaces":   {&restoredRing{}, "-replace -standby -every 5m -at latest target", "would delete the keys"},
		"opening with -replace":      {standbyAt("bbbbbbbb", time.Hour), "-replace -yes -at standby", "reads no files"},
		"a standby without -at":      {&restoredRing{}, "-replace -standby ring.snap", "-standby requires -at"},
		"a standby of a silent ring": {&restoredRing{}, "-replace -standby -at latest target", "add -yes"},
		"a standby of itself": {
			&restoredRing{status: ringadmin.Status{RingID: otherRing}}, "-replace -standby -yes -at latest target", "its own standby",
		},
		"a ring with unsaved keys": {&restoredRing{snapshotErr: injected(backend.Internal)}, "-replace ring.snap", "add -yes"},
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
