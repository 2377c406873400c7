package snapshot

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/proximity"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// This file is a member's side of a consistent cut; see chord/internal/protocol/cut.

const (
	// shortPause is the longest that a member normally pauses. Its writers wait in the meantime. Later
	// tries use longPause, for members that are too busy for the short one. The coordinator adds the round
	// trip to the farthest member, whose answer it awaits before it resumes the others.
	shortPause = 90 * time.Millisecond
	longPause  = 500 * time.Millisecond
	// pauseTrips is how many round trips are added to a pause: one to pause and resume the members, and three
	// in which the last of them closes its open votes.
	pauseTrips = 4
	// maxViews is how many views a member keeps at once. viewIdleTimeout is how long it keeps a view that
	// is not being read.
	maxViews        = admission.ExportViews + admission.BackupViews
	viewIdleTimeout = 2 * time.Minute
)

// views holds a member's read-only views of its store, one for each cut.
type views struct {
	// mu is needed to end a pause, so it must not be held while waiting for a driver or the store.
	mu          sync.Mutex
	all         map[uint64]*view
	pausedFor   uint64        // the view for which the member is paused now; 0 for none
	resumed     chan struct{} // closed when that pause ends
	resumeVotes func()        // called then too
}

type view struct {
	cut   *store.Cut
	st    *core.RingState
	timer *time.Timer // drops the view when it is idle
	// lastPage is the size of the previous page in bytes, which predicts the size of the next.
	lastPage atomic.Int64
}

// PauseRequest asks a member to pause for at most Most and to keep a view of its store.
type PauseRequest struct {
	ID, Epoch uint64
	Most      time.Duration
	// Leave is how many view slots must remain free for other readers.
	Leave int
}

// ResumeRequest ends a pause that is still in effect. With Drop it also drops the view.
type ResumeRequest struct {
	ID   uint64
	Drop bool
}

// ResumeReply says whether the member stayed paused until it was told to resume.
type ResumeReply struct{ Stood bool }

// ViewRequest asks for a page of a view.
type ViewRequest struct {
	ID   uint64
	Page cut.PageRequest
}

var errTooManyViews = errors.New(phrase.TooManyViews)

var errViewID = errors.New("view ID is zero or already in use")

var errPauseEnded = errors.New("the member's pause ended before it could create a view")

func (s *Snapshotter) onPause(ctx context.Context, req *PauseRequest) error {
	st, err := s.core.RequireOwner(req.Epoch)
	if err != nil {
		return err
	}
	return core.Refused(cut.PauseAndView(&pauseEnv{s, ctx, st, req}))
}

// pauseEnv is the environment in which cut.PauseAndView runs for one PauseRequest.
type pauseEnv struct {
	snapshotter *Snapshotter
	ctx         context.Context
	st          *core.RingState
	*PauseRequest
}

var _ cut.Member = (*pauseEnv)(nil)

func (s *pauseEnv) Settle() error { return s.snapshotter.core.AwaitDurable(s.ctx) }

func (s *pauseEnv) Pause() (err error) {
	// A view does not show an open vote, although its transaction may have been acknowledged.
	resumeVotes := func() {}
	if barrier.Holds(barrier.CutVotes) {
		if resumeVotes, err = s.snapshotter.replica.SuspendVotes(s.ctx, s.Epoch); err != nil {
			return err
		}
	}
	over, err := s.snapshotter.views.startPause(s.PauseRequest, resumeVotes)
	if err != nil {
		resumeVotes()
		return err
	}
	time.AfterFunc(min(s.Most, longPause+pauseTrips*proximity.MaxRoundTrip+s.snapshotter.syncTime(pauseTrips)), s.Resume)
	for _, d := range s.snapshotter.replica.Drivers() {
		if barrier.Holds(barrier.CutPause) {
			d.Pause(over)
		}
	}
	return nil
}

// startPause registers a pause and returns a channel that is closed when it ends.
func (v *views) startPause(req *PauseRequest, resumeVotes func()) (<-chan struct{}, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if req.ID == 0 || v.all[req.ID] != nil {
		return nil, errViewID
	}
	if v.pausedFor != 0 || len(v.all)+max(req.Leave, 0) >= maxViews {
		return nil, errTooManyViews
	}
	v.pausedFor, v.resumed, v.resumeVotes = req.ID, make(chan struct{}), resumeVotes
	return v.resumed, nil
}

func (s *pauseEnv) Resume() { s.snapshotter.resume(s.ID) }

func (s *pauseEnv) OpenView() error {
	cut, err := s.snapshotter.core.Store.Cut()
	if err != nil {
		return err
	}
	if !s.keep(cut) {
		cut.Close()
		return errPauseEnded
	}
	return nil
}

// keep registers a store cut as the view, provided that the member is still paused.
func (s *pauseEnv) keep(cut *store.Cut) bool {
	v := &s.snapshotter.views
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.pausedFor != s.ID {
		return false
	}
	if v.all == nil {
		v.all = map[uint64]*view{}
	}
	v.all[s.ID] = &view{cut: cut, st: s.st, timer: time.AfterFunc(viewIdleTimeout, func() { s.snapshotter.dropView(s.ID) })}
	return true
}

// resume ends the pause for a view, and reports whether it was still in effect.
func (s *Snapshotter) resume(id uint64) bool {
	s.views.mu.Lock()
	defer s.views.mu.Unlock()
	if id == 0 || s.views.pausedFor != id {
		return false
	}
	s.views.pausedFor = 0
	close(s.views.resumed)
	s.views.resumeVotes()
	for _, d := range s.replica.Drivers() {
		d.Resume()
	}
	return true
}

func (s *Snapshotter) dropView(id uint64) {
	s.views.mu.Lock()
	v := s.views.all[id]
	delete(s.views.all, id)
	s.views.mu.Unlock()
	if v != nil {
		v.timer.Stop()
		v.cut.Close()
	}
}

// Close drops all views. The node calls it when it stops.
func (s *Snapshotter) Close() {
	s.views.mu.Lock()
	ids := slices.Collect(maps.Keys(s.views.all))
	s.views.mu.Unlock()
	for _, id := range ids {
		s.dropView(id)
	}
}

func (s *Snapshotter) onResume(req *ResumeRequest) *ResumeReply {
	s.views.mu.Lock()
	v := s.views.all[req.ID]
	s.views.mu.Unlock()
	stayedPaused := s.resume(req.ID) && v != nil && s.core.State() == v.st
	if req.Drop || !stayedPaused {
		s.dropView(req.ID)
	}
	return &ResumeReply{Stood: stayedPaused}
}

func (s *Snapshotter) onView(ctx context.Context, req *ViewRequest) (*cut.PageReply, error) {
	s.views.mu.Lock()
	v := s.views.all[req.ID]
	if v != nil {
		v.timer.Reset(viewIdleTimeout)
	}
	s.views.mu.Unlock()
	if v == nil {
		return nil, core.Refused(cut.ErrViewsLost)
	}
	reply, err := v.page(ctx, s.core.ID.Node(), &req.Page)
	if err != nil {
		return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
	}
	return reply, nil
}

// page returns a page of the view. self is this member.
func (v *view) page(ctx context.Context, self ring.Node, q *cut.PageRequest) (*cut.PageReply, error) {
	reply := &cut.PageReply{}
	read := 0
	add := func(row *store.Row) error {
		if read += len(row.Key) + row.Size(); read > list.MaxPageBytes && len(reply.Rows) > 0 {
			return store.ErrFull
		}
		return reply.Add(row.Key, row.Bytes(), q.Values && (len(q.Keys) > 0 || listing.SendsData(v.st.Placement, self, string(row.Key), q.Down)))
	}
	if len(q.Keys) == 0 {
		reply.Rows = make([]byte, 0, v.lastPage.Load()*9/8)
		page, err := v.cut.Skim(ctx, store.SkimOptions{Prefix: q.Prefix, After: q.After, Limit: q.Limit}, add)
		v.lastPage.Store(int64(len(reply.Rows)))
		reply.More, reply.Last = page.More, page.Next
		return reply, err
	}
	for _, key := range q.Keys {
		page, err := v.cut.Skim(ctx, store.SkimOptions{Prefix: key, UpTo: key}, add)
		if err != nil {
			return nil, err
		}
		if page.More {
			break // the reply is full
		}
		reply.Last = key
	}
	return reply, nil
}
