package mirror

import "github.com/chord-plugin/chord-plugin/backend"

// A Mirror has four states, which answer one question each: what the server does (duty), how much of the storage the
// draft has (copyState), what the view is good for (viewState), and whether the host has read past it (bypassState).
// Mirror.mu guards all of them.

// A duty says what a server is doing. Every transition except Activate begins a new epoch.
//
//	direct             -> standby      the first Follow, or Warm if there is a listener
//	standby            -> direct       a write without the lock ends
//	any                -> takingOver   Lead
//	takingOver         -> active       Activate
//	takingOver, active -> standby      Resign, if there is a listener
//	takingOver, active -> direct       Resign, if there is none
type duty int

const (
	// direct: the server does not hold the lock, and reads from the storage. The mirror stays warm, and serves only
	// Snapshot. The server may be active by a lock in another storage.
	direct duty = iota
	// standby: the server does not hold the lock, and reads snapshots of another server's writes. It has a listener.
	standby
	// takingOver: the server holds the lock, but the host does not know yet. If it has a listener, it may still read
	// its last snapshot.
	takingOver
	// active: the host acts as the holder. It reads a live view or the storage, and never an older snapshot.
	active
)

// A role is a server's duty and what belongs to it. A round publishes nothing if the epoch has changed since it began.
type role struct {
	duty  duty
	epoch uint64
	// listener is nil until Follow is called.
	listener Listener
	// term is nil unless the duty is takingOver or active.
	term *term
}

// A term is one acquisition of the lock.
type term struct {
	lock backend.Lock
	// journal is nil if the host has no standbys that read.
	journal *journal
}

// A copyState says how much of the storage the draft has.
//
//	loading -> loaded    the first scan ends
//	any     -> dropped   the scratch files fail, or the storage has no change feed
//	dropped -> loading   the feed returns a first cursor
type copyState int

const (
	// loading: the draft is nil or lacks some keys. There is no view.
	loading copyState = iota
	// loaded: the draft has had all keys. It stays loaded during a later scan, which replaces its keys page by page.
	loaded
	// dropped: the draft and the view are nil, and nobody waits for a round.
	dropped
)

// A viewState says what the view is good for.
//
//	any          -> frozen      a standby's round is published
//	any          -> live        any other round is published
//	live         -> frozen      a new epoch begins
//	frozen, live -> withdrawn   Warm turns a server that wrote without the lock back into a standby
//	any          -> missing     the draft is dropped, or the first Follow makes the server a standby
type viewState int

const (
	// missing: the view is nil.
	missing viewState = iota
	// frozen: the view is an earlier state. Changes of the draft are recorded in Mirror.unpublished.
	frozen
	// withdrawn: like frozen, but the view may hold half of another server's transaction, so no standby may read it.
	withdrawn
	// live: the view is the draft itself, and has each of the server's writes before the write returns.
	live
)

// A bypassState says whether the host has read from the storage instead of a view. Such a read can be newer than the
// next view, so the listener must be reset, and a holder must not publish a round that overlapped it.
//
//	notBypassed -> bypassed      a read goes to the storage, or the draft is dropped
//	bypassed    -> holding       a holder's round ends unpublished because of such a read
//	holding     -> bypassed      the next round ends unpublished, a read has waited for maxHold, or a new epoch begins
//	any         -> notBypassed   a round replaces a view that was not live
type bypassState int

const (
	// notBypassed: all that the host has read came from views.
	notBypassed bypassState = iota
	// bypassed: the host may hold something that no view has had.
	bypassed
	// holding: like bypassed, and further reads wait, so that one round can pass without any. The server holds the
	// lock, and its view is not live.
	holding
)

// assume changes the duty, and freezes the view until a round has run in the new epoch. The caller holds m.mu.
func (m *Mirror) assume(d duty) {
	m.duty = d
	m.epoch++
	if m.viewState == live {
		m.viewState = frozen
	}
	m.stopHolding()
	m.hurry()
}

// stopHolding lets reads go to the storage again. The caller holds m.mu.
func (m *Mirror) stopHolding() {
	if m.bypassState == holding {
		m.bypassState = bypassed
	}
}

// readsView reports whether the host may read the view. The caller holds m.mu.
func (m *Mirror) readsView() bool {
	switch m.duty {
	case standby:
		return m.viewState == frozen
	case takingOver:
		return m.viewState == live || (m.viewState == frozen && m.listener != nil)
	case active:
		return m.viewState == live
	default:
		return false
	}
}
