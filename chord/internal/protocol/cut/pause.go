package cut

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Member is a member that can pause.
type Member interface {
	// Settle waits until everything that the member has accepted is in its store.
	Settle() error
	// Pause makes the member accept nothing until Resume is called or its pause times out.
	Pause() error
	Resume()
	// OpenView opens a view of the store, if the member is still paused.
	OpenView() error
}

// PauseAndView pauses a member and opens a view of its store.
func PauseAndView(m Member) error {
	if err := m.Settle(); err != nil { // so that little is left to wait for during the pause
		return err
	}
	if err := m.Pause(); err != nil {
		return err
	}
	err := m.Settle() // so that few keys have to be decided from their lineage
	if err == nil {
		err = m.OpenView()
	}
	if err != nil {
		m.Resume()
	}
	return err
}

// Members provides access to all members of a ring.
type Members interface {
	// Placement returns the placement that the members must be using.
	Placement() *ring.Placement
	// Pause calls PauseAndView on all members concurrently, and returns those that succeeded.
	Pause() []ring.Node
	// Resume resumes the members. It returns those that stayed paused, in the epoch of the placement, until
	// this call.
	Resume() []ring.Node
}

// ErrNotPaused means that there was no instant at which enough members were paused.
var ErrNotPaused = errors.New("too few members paused at the same time")

// ErrRestoring means that a restore is in progress, so the ring holds only part of a snapshot.
var ErrRestoring = errors.New("a snapshot is being restored")

// PauseAll briefly pauses all members at once. It returns those that stayed paused, which include a quorum
// of every key's owners. The instant of the cut is after the last of them paused and before the first
// resumed.
//
// The returned members were in the epoch of the placement throughout. If that configuration serves hosts,
// no write of a later restore had therefore reached a quorum.
func PauseAll(m Members) ([]ring.Node, error) {
	conf := m.Placement().Configuration()
	if conf.Restoring != "" && holds(ruleServing) {
		return nil, ErrRestoring
	}
	enough := func(members []ring.Node) bool { return covers(conf, members) || !holds(ruleViews) && len(members) > 0 }
	kept := m.Pause()
	stayed := setOf(m.Resume()) // always resume, even if too few members paused
	if !enough(kept) {
		return nil, fmt.Errorf("%w: %d of %d paused, which leaves some keys without a quorum", ErrNotPaused, len(kept), len(conf.All()))
	}
	if holds(rulePaused) {
		kept = slices.DeleteFunc(kept, func(n ring.Node) bool { return !stayed[n] })
	}
	if !enough(kept) {
		return nil, fmt.Errorf("%w: %d of %d stayed paused long enough, which leaves some keys without a quorum", ErrNotPaused, len(kept), len(conf.All()))
	}
	return kept, nil
}
