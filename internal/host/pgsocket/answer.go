package pgsocket

import (
	"context"
	"maps"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/receipt"
)

// When a client hangs up, pgx returns an error to the host at once. In the background, it then asks to cancel the
// statement, waits until that request has ended, says goodbye, and closes the connection. From version 5.11 on, it first
// drains the connection: it reads and discards whatever is left. This file finds out whether the host knows that a write
// has succeeded, and the Store acts on that; see package receipt.
//
//	what happens to the answer                                      pgx        any other driver
//	it is not sent, because the driver has canceled or left         Missed     Missed
//	it is still unread at the goodbye or the close                  Missed     Unknown
//	it is unread at the request to cancel, and then drained         Missed     Unknown
//	it is unread at the request to cancel, and then read            Unknown    Unknown
//	it is read, and a request to cancel precedes the next statement Received   the term ends
//	it is drained, but the request to cancel was lost               Unknown    Unknown
//	it is read with a goodbye, and the close is very late           Unknown    Unknown
//	it is read                                                      Received   Received
//
// In the fifth case, pgx has canceled its next statement before it could send that. In the sixth, the host could not
// connect, or was paused until its request had timed out. Without a unixsock.Tracker, each answer counts as read, and pgx
// as any other driver.
//
// The fifth case has a known gap. If sending a statement takes 15 ms, pgx 5 reads in the background. Before 5.13, that
// reader can keep a timeout from one statement for the next, which then fails although its answer has been read.
//
// The sixth case has a gap too. pgx stops draining 15 s after the hang-up. If the ring took over 5 s of those, and the host
// was paused until the last second, the end of the drain looks like an ordinary close.

const (
	// receiptTimeout bounds the wait for a driver that neither reads an answer nor leaves. pgx leaves within 15 s.
	receiptTimeout = 20 * time.Second
	// maxCloseDelay is how long after an answer a close without a request to cancel counts as ordinary. A later one may
	// be the end of a drain. Counting from the start of the write would let a slow ring end terms.
	maxCloseDelay = 10 * time.Second
	// A driver that has left without a request to cancel counts as draining once it has read drainNotices notices,
	// which are noticeInterval apart.
	drainNotices   = 50
	noticeInterval = 20 * time.Millisecond
)

// write makes a write whose result is r.
func (c *conn) write(r result, store func(context.Context) error) error {
	defer c.host.decide(c)
	ctx := c.wanted
	if (c.appliedEarly || c.rotatesPassword) && holds(storeApplied) {
		ctx = c.s.ctx // The host needs it stored, even if it stops waiting.
	}
	if c.term != nil {
		ctx = receipt.WithSender(ctx, func(ctx context.Context) receipt.Outcome { return c.answer(ctx, r) })
	}
	if holds(writeAfterAnswer) {
		c.host.awaitAnswered()
	}
	err := c.host.write(ctx, c.term, c.essential, func() error { return store(ctx) })
	switch {
	case err == nil:
	case c.answered && holds(tellDiverged):
		c.term.diverge() // The Store has logged why.
	case c.appliedEarly && c.wanted.Err() != nil && holds(deposeUnstored):
		c.s.depose(c.term, notStored)
	case c.appliedEarly && c.tx != nil && backend.CodeOf(err) != backend.TxnConflict && holds(deposeRefused):
		c.s.depose(c.term, notStored) // On Raft storage, too, only a conflict fails a commit within a term.
	}
	if c.wanted.Err() != nil {
		c.cancel() // All further writes would fail here, so the driver has to open another connection.
	}
	return err
}

// answer is the receipt.Sender of a write.
func (c *conn) answer(ctx context.Context, r result) receipt.Outcome {
	c.answered = true
	c.stopWatching()
	outcome := receipt.Missed
	if c.sendAnswer(r) {
		outcome = c.awaitReceipt(ctx)
		if outcome == receipt.Missed && !c.isPredictable() && holds(revertOnlyPgx) {
			return receipt.Unknown
		}
	}
	if outcome != receipt.Missed {
		return outcome
	}
	c.host.decide(c) // Reads need not wait for the reversal.
	c.abandon(c.wanted.Err() == nil && !c.nextIsGoodbye())
	switch {
	case c.appliedEarly && holds(keepApplied):
		return receipt.MissedButApplied
	case c.rotatesPassword && holds(keepRotation):
		c.s.cfg.Log.Warn("the server stopped waiting for a write of an engine's settings, which stays but takes effect only " +
			"after a failover; if that was rotate-root, run operator step-down, and then rotate again")
		return receipt.Received
	case c.isAtomicHost() && holds(trustTransactions):
		return receipt.MissedByAtomicHost
	}
	return receipt.Missed
}

// isAtomicHost reports whether the host is OpenBao 2.3 or later, whose engines use transactions. It came with pgx 5.
func (c *conn) isAtomicHost() bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return c.host.product == hostsql.OpenBao && c.driver.Load() == pgx5
}

// noteKey records a key that the current write or transaction changes.
func (c *conn) noteKey(key string) {
	c.essential = c.essential || hostkeys.IsEssential(key, c.tx != nil)
	switch {
	case hostkeys.IsAppliedEarly(key, c.tx != nil):
		c.appliedEarly = true
	case c.tx != nil || !c.host.mayRotatePassword(key):
	case c.isAtomicHost() && holds(keepTermOfRotation):
		c.rotatesPassword = true // The term goes on, because any client can make a mount look like an engine.
	default:
		c.appliedEarly = true
	}
}

// The reasons for depose.
const (
	notStored     = "it may be using a new key or setting that has not been stored"
	unpredictable = "the agent cannot tell whether this driver, on this operating system, has read the answer"
)

// depose ends a term, which may be nil or over, because of a write that has failed in the eyes of the host.
func (s *Server) depose(term *claim, reason string) {
	if term == nil {
		return
	}
	if term.held.Err() == nil {
		s.cfg.Log.Warn("the server must step down, because it stopped waiting for a write, or the write failed", "reason", reason)
	}
	term.diverge()
}

// isPredictable reports whether the column for pgx applies.
func (c *conn) isPredictable() bool { return c.tracker != nil && c.driver.Load() != otherDriver }

// sendAnswer sends the whole response unless the driver has given up, and reports whether it has sent any of it.
func (c *conn) sendAnswer(r result) bool {
	c.delivery.Lock()
	defer c.delivery.Unlock()
	if c.wanted.Err() != nil || c.saidGoodbye() {
		return false
	}
	c.host.beginAnswer(c)
	c.delivery.term = c.term
	c.send(&pgproto3.CommandComplete{CommandTag: []byte(r.tag)})
	c.send(&pgproto3.ReadyForQuery{TxStatus: c.statusAfter(r)})
	n, _ := c.socket.Write(c.out) // This does not block, because the driver has read all earlier responses.
	return n > 0
}

// statusAfter returns whether the connection is in a transaction after a write, in the form of the protocol.
func (c *conn) statusAfter(r result) byte {
	if c.tx != nil && r.tag != committed {
		return 'T'
	}
	return 'I'
}

// awaitReceipt returns what becomes of an answer that has been sent, provided that the driver is pgx.
func (c *conn) awaitReceipt(ctx context.Context) receipt.Outcome {
	if c.tracker == nil || !holds(awaitReceipt) {
		return receipt.Received
	}
	sent := time.Now()
	ctx, cancel := context.WithTimeout(ctx, receiptTimeout)
	defer cancel()
	var unread bool
	err := c.tracker.Await(ctx, func() bool {
		left := c.saidGoodbye() // In the other order, the driver could read and leave in between.
		unread = c.tracker.Unread()
		return left || !unread
	})
	if err != nil && !holds(boundReceipt) {
		return receipt.Received
	}
	if err != nil {
		return receipt.Unknown
	}
	if unread || c.tracker.Discarded() && holds(checkDiscarded) {
		return receipt.Missed
	}
	left := c.saidGoodbye() // Any request to cancel has been recorded by then.
	early, late := c.delivery.cancellations()
	switch {
	case left && !early && !late && holds(doubtLostCancel):
		return c.probeLostCancel(ctx, sent)
	case !early || !holds(checkEarlyCancel):
		return receipt.Received
	case left && (!late || !holds(checkLateCancel)) && (!holds(probeDrain) || c.drains(ctx)):
		return receipt.Missed // As the hosts configure it, pgx asks to cancel only after it has failed the statement.
	}
	return receipt.Unknown
}

// probeLostCancel returns the outcome for a driver that has read the answer and left without a request to cancel. If it
// drains, it has tried to cancel, but that may have been meant for this statement or for the next.
func (c *conn) probeLostCancel(ctx context.Context, sent time.Time) receipt.Outcome {
	ctx, cancel := context.WithDeadline(ctx, sent.Add(maxCloseDelay))
	defer cancel()
	// If the write of its goodbye takes 15 ms, pgx 5 reads in the background until that write returns, even in an
	// ordinary close. Only time tells that from a drain.
	for range drainNotices {
		drains := c.drains(ctx)
		if ctx.Err() != nil {
			return receipt.Unknown // It is too late to tell, or the term has ended.
		}
		if !drains {
			return receipt.Received
		}
		sleep(ctx, noticeInterval)
	}
	return receipt.Unknown
}

// drains sends a notice to a driver that has said goodbye, and reports whether it reads that instead of closing.
func (c *conn) drains(ctx context.Context) bool {
	c.probed.Store(true)
	probe, _ := (&pgproto3.NoticeResponse{Message: "goodbye"}).Encode(nil) // It is short.
	if _, err := c.socket.Write(probe); err != nil {
		return false
	}
	err := c.tracker.Await(ctx, func() bool { return !c.tracker.Unread() })
	return err == nil && !c.tracker.Discarded()
}

// saidGoodbye reports whether a goodbye has arrived. It does not block.
func (c *conn) saidGoodbye() bool {
	hasInput := c.in.Buffered() > 0 || c.tracker != nil && c.tracker.HasInput()
	return hasInput && c.nextIsGoodbye()
}

func (c *conn) nextIsGoodbye() bool {
	next, err := c.in.Peek(1)
	return err == nil && next[0] == 'X'
}

// beginAnswer records that the host may learn of a write that reads do not show yet.
func (h *host) beginAnswer(c *conn) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.answering[c] = make(chan struct{})
}

// decide records that reads show the connection's write, or never will. It does nothing if there is none.
func (h *host) decide(c *conn) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if decided, ok := h.answering[c]; ok {
		close(decided)
		delete(h.answering, c)
	}
}

// awaitAnswered waits until reads show every write whose answer the host may have read. That takes no round trip
// to the ring, but a driver that has said goodbye may first have to close its connection.
func (h *host) awaitAnswered() {
	h.s.mu.Lock()
	answering := maps.Clone(h.answering)
	h.s.mu.Unlock()
	for c, decided := range answering {
		if c.tracker == nil || !c.tracker.Unread() || c.probed.Load() {
			<-decided
		}
	}
}
