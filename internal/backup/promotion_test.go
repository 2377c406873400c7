package backup

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const markedRing = "0123abcd-prod"

// markedTarget is the target of a node, whose calls can fail.
type markedTarget struct {
	*Directory
	listErr, removeErr error
	// onList, if set, is called once, after a listing.
	onList func()
}

func (m *markedTarget) List(ctx context.Context, prefix string) ([]File, error) {
	if m.listErr != nil {
		return nil, m.listErr
	}
	files, err := m.Directory.List(ctx, prefix)
	if f := m.onList; f != nil {
		m.onList = nil
		f()
	}
	return files, err
}

func (m *markedTarget) Remove(ctx context.Context, name string) error {
	if m.removeErr != nil {
		return m.removeErr
	}
	return m.Directory.Remove(ctx, name)
}

// markedNode is a node whose target has one snapshot.
type markedNode struct {
	t      *testing.T
	name   string
	jobs   *LocalJobs
	target *markedTarget
}

func newMarkedNode(t *testing.T, name string, jobs *LocalJobs) *markedNode {
	n := &markedNode{t, name, jobs, &markedTarget{Directory: NewDirectory(t.TempDir())}}
	n.create("chord.snap")
	return n
}

func (n *markedNode) create(name string) string {
	require.NoError(n.t, PutMark(n.t.Context(), n.target, name))
	return name
}

func (n *markedNode) look() error {
	return MarkFinder{Jobs: n.jobs, Node: n.name, Ring: markedRing, Store: n.target}.Look(n.t.Context())
}

func (n *markedNode) forget() {
	_, err := ForgetPromotion(n.t.Context(), n.jobs)
	require.NoError(n.t, err)
}

func (n *markedNode) replacedBy() string {
	by, _, err := ReadPromotion(n.t.Context(), n.jobs)
	require.NoError(n.t, err)
	return by
}

func (n *markedNode) requireAfterLook(by string) {
	n.t.Helper()
	require.NoError(n.t, n.look())
	require.Equal(n.t, by, n.replacedBy())
}

func TestRingIsReplacedWhileAMarkExists(t *testing.T) {
	n := newMarkedNode(t, "a", &LocalJobs{})
	n.create(NewMarkName(markedRing+"-copy", "north"))
	n.create("replaced-" + markedRing + "-disk.snap")
	n.requireAfterLook("")

	for _, stamp := range []string{"19990101T000000.000Z", "29990101T000000.000Z"} {
		name := n.create("replaced-" + markedRing + "-" + stamp + "-takeover-by-west")
		require.True(t, IsMark(name))
		n.requireAfterLook("west")
		require.NoError(t, os.Remove(n.target.Path(name)))
		n.requireAfterLook("")
	}
}

func TestLastAnswerStaysInForce(t *testing.T) {
	jobs := &LocalJobs{}
	a, b := newMarkedNode(t, "a", jobs), newMarkedNode(t, "b", jobs)
	a.create(NewMarkName(markedRing, "west"))
	a.requireAfterLook("west")
	b.requireAfterLook("west") // It has a directory of its own.

	a.target.listErr = errors.New("unreachable")
	require.Error(t, a.look())
	require.Equal(t, "west", a.replacedBy())

	a.target.listErr = nil
	require.NoError(t, os.RemoveAll(a.target.Path("")))
	require.NoError(t, os.Mkdir(a.target.Path(""), 0o700)) // The volume is not mounted.
	a.requireAfterLook("west")
}

func TestForgottenMarkIsDeletedOnceThatIsPossible(t *testing.T) {
	n := newMarkedNode(t, "a", &LocalJobs{})
	forgotten := n.create(NewMarkName(markedRing, "west"))
	n.requireAfterLook("west")
	n.forget()
	require.Empty(t, n.replacedBy())

	n.target.removeErr = errors.New("denied")
	require.ErrorIs(t, n.look(), ErrMarkStays)
	require.Empty(t, n.replacedBy())

	n.target.removeErr = nil
	later := n.create(NewMarkName(markedRing, "north"))
	n.requireAfterLook("north")
	require.NoFileExists(t, n.target.Path(forgotten))
	require.FileExists(t, n.target.Path(later))
}

func TestStaleListingDoesNotStopTheRingAgain(t *testing.T) {
	jobs := &LocalJobs{}
	a := newMarkedNode(t, "a", jobs)
	b := &markedNode{t, "b", jobs, &markedTarget{Directory: a.target.Directory}}
	a.create(NewMarkName(markedRing, "west"))
	a.requireAfterLook("west")
	b.target.onList = func() {
		a.forget()
		a.requireAfterLook("")
	}
	b.requireAfterLook("")
}

// The states are as 0.7.0 writes them.
func TestMarksAndVerdictsOfRelease070(t *testing.T) {
	const (
		promotion = `"by":"west","at":"2026-01-01T00:00:00Z"`
		seen      = `"seen":["ID"]`
	)
	stored := time.Now().Add(-time.Hour)
	dismissed := func(after time.Duration) string {
		return `"dismissed":"` + stored.Add(after).Format(time.RFC3339) + `"`
	}
	for name, tc := range map[string]struct {
		state        string
		noIncrements bool
		// The ring stops for a mark of 0.7.0, or for one from -take-over.
		old, stated bool
	}{
		"not found yet":               {state: ``, old: true, stated: true},
		"replaced":                    {state: promotion + "," + seen, old: true, stated: true},
		"found, and dismissed":        {state: dismissed(-time.Hour) + "," + seen},
		"dismissed unseen":            {state: dismissed(time.Minute)},
		"dismissed before the mark":   {state: dismissed(-time.Minute), old: true, stated: true},
		"dismissed by a wrong clock":  {state: dismissed(1000 * time.Hour), old: true, stated: true},
		"the ring has run through it": {state: `"rival":{` + promotion + `},` + seen, stated: true},
		"it has run through another":  {state: `"rival":{"by":"west","at":"2026-02-02T00:00:00Z"},` + seen},
		"the ring has never looked":   {state: ``, noIncrements: true, stated: true},
	} {
		for tag, stops := range map[string]bool{"": tc.old, "-k3x6qa2m": tc.old, markTag: tc.stated} {
			t.Run(name+tag, func(t *testing.T) {
				n := newMarkedNode(t, "a", &LocalJobs{})
				file := n.create("replaced-" + markedRing + "-20260101T000000.000Z" + tag + "-by-west")
				require.NoError(t, os.Chtimes(n.target.Path(file), stored, stored))
				state := "{" + strings.ReplaceAll(tc.state, "ID", shortHash(file)) + "}"
				require.NoError(t, n.jobs.SwapJobState(t.Context(), promotionJob, []byte(state), 0))
				if !tc.noIncrements {
					require.NoError(t, head{Through: stored}.write(t.Context(), n.jobs))
				}
				for range 2 {
					require.NoError(t, n.look())
					require.Equal(t, stops, n.replacedBy() == "west")
				}
				n.forget()
				n.requireAfterLook("")
				require.NoFileExists(t, n.target.Path(file))
			})
		}
	}
}
