package webui

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

const (
	// pageSessions is the number of sessions per page, and lockQueries is the number of sessions whose
	// locks are fetched concurrently.
	pageSessions = 50
	lockQueries  = 8
)

// session is a session as the API returns it, with the locks that it holds.
type session struct {
	ID, Name, Node, TTL string
	Behavior            backend.Behavior
	LockDelay           time.Duration
	NodeChecks          []string
	CreateIndex         uint64

	Holds []*backend.Entry `json:"-"`
	More  bool             `json:"-"` // Holds is truncated
}

// Deletes reports whether the session's keys are deleted when it ends.
func (s *session) Deletes() bool { return s.Behavior == backend.BehaviorDelete }

// sessionsView lists sessions. End is the session whose destruction awaits confirmation.
type sessionsView struct {
	Sessions []*session
	All      int // total number of sessions
	Locks    int // locks held by the listed sessions
	After    string
	End      *session
	Ended    bool
	// Filtered means that the token may not see all sessions, and LocksFiltered that it may not see all of their locks.
	Filtered, LocksFiltered bool
}

// Next returns the cursor of the next page, or "" on the last page.
func (v *sessionsView) Next() string {
	if n := len(v.Sessions); n == pageSessions && n < v.All {
		return v.Sessions[n-1].order()
	}
	return ""
}

func (s *session) order() string { return s.Name + "\x00" + s.ID }

func (v *request) sessions() (err error) {
	view := &sessionsView{After: v.q.Get("after")}
	view.Filtered, err = v.filtered(func(agent *httpapi.Client) error {
		text, err := agent.Page(v.ctx, "/v1/session/list", nil)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &view.Sessions)
	})
	if err != nil {
		return err
	}
	view.All = len(view.Sessions)
	if id := v.q.Get("end"); id != "" {
		view.Sessions = slices.DeleteFunc(view.Sessions, func(s *session) bool { return s.ID != id })
		view.Ended = len(view.Sessions) == 0
	}
	slices.SortFunc(view.Sessions, func(a, b *session) int { return strings.Compare(a.order(), b.order()) })
	view.Sessions = slices.DeleteFunc(view.Sessions, func(s *session) bool { return s.order() <= view.After })
	view.Sessions = view.Sessions[:min(len(view.Sessions), pageSessions)]
	view.LocksFiltered, err = v.filtered(func(agent *httpapi.Client) error { return v.locks(agent, view.Sessions) })
	if err != nil {
		return err
	}
	for _, s := range view.Sessions {
		view.Locks += len(s.Holds)
	}
	if view.All <= pageSessions { // paging requires a stable order
		slices.SortStableFunc(view.Sessions, func(a, b *session) int { return cmp.Compare(min(len(b.Holds), 1), min(len(a.Holds), 1)) })
	}
	if v.q.Get("end") != "" && !view.Ended {
		view.End = view.Sessions[0]
	}
	return v.show(http.StatusOK, "sessions", "Sessions", view)
}

// locks fetches the locks that each session holds.
func (v *request) locks(agent *httpapi.Client, sessions []*session) error {
	var wg sync.WaitGroup
	turns := make(chan struct{}, lockQueries)
	errs := make([]error, len(sessions))
	for i, s := range sessions {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			page, err := agent.Locks(v.ctx, s.ID)
			if err != nil {
				errs[i] = err
				return
			}
			s.More = page.More
			for _, it := range page.Items { // drop the values, which are not shown
				s.Holds = append(s.Holds, &backend.Entry{Key: it.Entry.Key, LockToken: it.Entry.LockToken})
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (v *request) destroySession() error {
	if err := v.agent.DestroySession(v.ctx, v.r.PostFormValue("end")); err != nil {
		return err
	}
	return v.redirect("sessions")
}

// since formats the time elapsed since the timestamp in a modify index.
func since(index uint64) string { return formatDuration(time.Since(chord.TimeOf(index))) }
