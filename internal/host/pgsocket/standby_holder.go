package pgsocket

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/activehost"
)

// lookupTimeout bounds the reads of the lock and its session.
const lookupTimeout = time.Minute

// A holder is one lookup of the active server's lock. It serves a standby's reads until it is forgotten.
type holder struct {
	// replaced ends once the lock is known to have changed, and usable also after a failure. That leaves the other
	// reads in progress alone.
	replaced, usable context.Context
	forget           context.CancelFunc
	// found is closed once the rest is set.
	found chan struct{}
	err   error
	// index is the lock's modify index, or 0 if it is missing. agent is empty unless an agent holds it for its server.
	index          uint64
	session, agent string
}

func indexOf(e *backend.Entry) uint64 {
	if e == nil {
		return 0
	}
	return e.ModifyIndex
}

// isLike reports whether reads under two holders can form one snapshot.
func (h *holder) isLike(other *holder) bool {
	return h.session == other.session && (h.agent != "" || h.index == other.index)
}

// A standby is the state of a host's reads while it is not active.
type standby struct {
	mu sync.Mutex
	// holder may be nil. era is the parent of the holders since the last call of replaceHolder, or nil.
	holder *holder
	era    context.Context
	endEra context.CancelFunc
	// told is the value of the lock that the host has last been told, since toldAt.
	told   string
	toldAt time.Time
	// servesReads is set once the host has read as a standby, after it had asked for the active server.
	servesReads bool
	// ended has the transactions whose snapshots the other agent may still keep.
	ended []uint64
	// lastRead is when an attempt has last ended. silence is its error if it got no answer, and silentSince is then when
	// the first such attempt in a row began.
	lastRead    time.Time
	silence     error
	silentSince time.Time
}

// findHolder returns the holder under which the host reads. Concurrent reads share a lookup.
func (h *host) findHolder(ctx context.Context) (*holder, error) {
	found := h.currentHolder()
	select {
	case <-found.found:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch {
	case found.replaced.Err() != nil:
		return nil, unansweredError{errHolderChanged}
	case errors.Is(found.err, activehost.ErrEnding):
		return nil, unansweredError{found.err}
	}
	return found, found.err
}

// currentHolder returns the usable holder, whose lookup may not have ended.
func (h *host) currentHolder() *holder {
	s := &h.standby
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder != nil && s.holder.usable.Err() == nil {
		return s.holder
	}
	if s.era == nil {
		s.era, s.endEra = context.WithCancel(h.ctx)
	}
	next := &holder{replaced: s.era, found: make(chan struct{})}
	next.usable, next.forget = context.WithCancel(s.era)
	s.holder = next
	h.s.running.Go(func() { h.lookUp(next) })
	return next
}

func (h *host) lookUp(into *holder) {
	defer close(into.found)
	ctx, cancel := context.WithTimeout(into.replaced, lookupTimeout)
	defer cancel()
	lock, agent, err := activehost.Holder(ctx, h.s.cfg.Node, h.s.cfg.Prefix)
	into.index, into.agent, into.err = indexOf(lock), agent, err
	if lock != nil {
		into.session = lock.Session
	}
	if err != nil {
		into.forget()
	}
}

// replaceHolder makes the reads in progress, and all later ones, look the lock up again.
func (s *standby) replaceHolder() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.era != nil {
		s.endEra()
		s.era = nil
	}
	s.silence = nil
}

// noteTold precedes telling the host the value of the lock. A host that then follows a new active server must not read
// through the agent of an earlier one, which may not know that it has lost the lock.
func (s *standby) noteTold(value string) {
	s.mu.Lock()
	isNew := value != s.told
	s.mu.Unlock()
	if !isNew || !holds(followTold) {
		return
	}
	s.replaceHolder()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.told, s.toldAt = value, time.Now()
}

// followsAnother reports whether the host has last been told of an active server.
func (s *standby) followsAnother() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.told != ""
}

func (s *standby) noteEnded(tx uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = append(s.ended, tx)
}

func (s *standby) takeEnded() (ended []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended, s.ended = s.ended, nil
	return ended
}

func (s *standby) noteAnswer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteAttempt(nil)
}

// noteSilence records an attempt without an answer, and returns how long there has been none.
func (s *standby) noteSilence(began time.Time, why error) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.silence == nil {
		s.silentSince = began
	}
	s.noteAttempt(why)
	return time.Since(s.silentSince)
}

// noteAttempt records why an attempt got no answer, or nil. The caller holds s.mu.
func (s *standby) noteAttempt(silence error) {
	s.lastRead, s.silence = time.Now(), silence
	s.servesReads = s.servesReads || s.told != ""
}
