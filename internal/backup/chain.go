package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	// takeoverSteps is for how many of its steps a node must see the same head before it continues another's chain.
	takeoverSteps = 2
	// Heartbeat is how often an idle ring saves an empty increment, so that readers can tell it from a dead one.
	Heartbeat = time.Minute
	// readTimeout bounds the reading of an increment. The largest one takes hundreds of round trips.
	readTimeout = 5 * time.Minute
	// maxProgress is how long a slow increment keeps the other nodes waiting. It may hang instead.
	maxProgress = time.Minute
	// minUploadRate is the slowest upload that does not time out, in bytes per second.
	minUploadRate = 256 << 10
)

// ChainRing is the node through which a Chain reads its ring.
type ChainRing interface {
	backend.ChangeFeed
	ReadIncrement(ctx context.Context, since increment.Mark) (*increment.Increment, error)
	Health() *ringadmin.Status
}

// Chain saves one increment per interval, together with the chains of the ring's other nodes.
//
// It needs no lock. A file has a unique name that includes its parent's tag, so of two writers at once, one just leaves a
// dead end. That is a valid point too.
type Chain struct {
	Ring ChainRing
	Jobs Jobs
	// Node is the name of this node.
	Node     string
	Interval time.Duration
	// Recipients returns those of the Terms.
	Recipients func(ctx context.Context) (Recipients, error)
	// Use calls f with the target, and abandons it if it hangs.
	Use func(ctx context.Context, f func(Store) error) error
	// Admit returns an error if the ring must not save now, as when another has replaced it.
	Admit func(ctx context.Context) error
	// Report is called with the result of each step.
	Report func(error)

	// The remaining fields belong to Run. seen is the index of the head, which was the same in the last quietSteps.
	seen       uint64
	quietSteps int
	// verified is when the target was last found to have the files of the head.
	verified time.Time
	// unsaved follows the head tried, or is nil. The node retries it until the chain moves, so a
	// failing target causes no further cuts.
	unsaved *nextIncrement
	// tried is the last head for which this node has begun an increment.
	tried        head
	hasRequested bool
}

// nextIncrement is an increment that has been read.
type nextIncrement struct {
	head head
	// file is the content of head.Last before encryption. It is nil once that is stored, or if nothing has changed.
	file       []byte
	recipients Recipients
}

// Run saves increments until ctx is canceled.
func (c *Chain) Run(ctx context.Context) {
	ticks := time.Tick(c.Interval)
	for {
		err := c.step(ctx)
		if ctx.Err() != nil {
			return
		}
		if isConflict(err) {
			err = nil // Another node was faster.
		}
		c.Report(err)
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
	}
}

// step saves an increment if it is this node's turn.
func (c *Chain) step(ctx context.Context) error {
	if c.Ring.Health().Halted {
		return nil
	}
	if err := c.Admit(ctx); IsClosed(err) {
		return nil
	} else if err != nil {
		return err
	}
	h, err := readHead(ctx, c.Jobs)
	if err != nil {
		return fmt.Errorf("read the end of the chain from the ring: %w", err)
	}
	c.quietSteps++
	if h.index != c.seen {
		c.seen, c.quietSteps = h.index, 0
	}
	if !h.isAt(c.tried) {
		c.unsaved = nil
	}
	switch {
	case h.Base == "":
		return c.requestSnapshot(ctx, h)
	case c.unsaved != nil:
		return c.save(ctx)
	case h.Writer != c.Node && c.quietSteps < takeoverSteps:
		return nil
	}
	recipients, err := c.Recipients(ctx)
	if err != nil {
		return err
	}
	if h.Keys != recipients.fingerprint() {
		return c.giveUp(ctx, h, "has other snapshot_recipients than the last snapshot")
	}
	return c.extend(ctx, h, recipients)
}

// extend reads and saves the increment that follows a head.
//
// The other nodes would take a slow increment for a failure, and multiply the load. So a node keeps them waiting, but only
// during its first attempt, in case the fault is its own.
func (c *Chain) extend(ctx context.Context, h head, recipients Recipients) error {
	isFirstAttempt := !h.isAt(c.tried)
	c.tried = h
	if isFirstAttempt && h.Writer == c.Node {
		defer c.showProgress(ctx, h)()
	}
	missing, err := c.findMissingFile(ctx, h)
	if err != nil {
		return err
	}
	if missing != "" {
		return c.giveUp(ctx, h, "does not find "+missing)
	}
	if isFirstAttempt && h.Writer != c.Node {
		if err := h.write(ctx, c.Jobs); err != nil { // Of several nodes that would take over, only one succeeds.
			c.tried = head{}
			return err
		}
		defer c.showProgress(ctx, h)()
	}
	c.unsaved, err = c.read(ctx, h, recipients)
	if endsChain(err) {
		return c.end(ctx, h, withoutRemedy(err))
	}
	if err != nil {
		return err
	}
	return c.save(ctx)
}

// showProgress rewrites a head twice in each interval until stop is called, or for maxProgress. An increment of the usual
// speed ends before the first time.
func (c *Chain) showProgress(ctx context.Context, h head) (stop func()) {
	var renewing sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, maxProgress)
	renewing.Go(func() {
		for sleep.For(ctx, c.Interval/2) == nil {
			_ = changeHead(ctx, c.Jobs, func(current *head) bool { return current.isAt(h) }) // A failure costs only a dead end.
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}
}

// end ends the chain, unless it has moved on from a head.
func (c *Chain) end(ctx context.Context, h head, reason string) error {
	return changeHead(ctx, c.Jobs, func(current *head) bool {
		isThere := current.isAt(h)
		*current = current.ended(reason)
		return isThere
	})
}

// findMissingFile returns the path of a file that the head needs and this node's target lacks, if any. Each node may
// have a directory of its own, and a volume may be unmounted at any time.
func (c *Chain) findMissingFile(ctx context.Context, h head) (path string, _ error) {
	if h.Writer == c.Node && time.Since(c.verified) < Heartbeat {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var missing string // An abandoned call may set it at any time, so it is no result parameter.
	err := c.Use(ctx, func(s Store) (err error) {
		missing, err = h.missingIn(ctx, s)
		return err
	})
	if err != nil {
		return "", err
	}
	if missing == "" {
		c.verified = time.Now()
	}
	return missing, nil
}

// giveUp ends a chain that this node cannot continue, unless its writer may just be restarting.
func (c *Chain) giveUp(ctx context.Context, h head, reason string) error {
	if h.Writer != c.Node && time.Duration(c.quietSteps)*c.Interval < claimTimeout {
		return nil
	}
	return c.end(ctx, h, c.Node+" "+reason)
}

// read reads the increment that follows a head.
func (c *Chain) read(ctx context.Context, h head, recipients Recipients) (*nextIncrement, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	began := time.Now()
	inc, err := c.Ring.ReadIncrement(ctx, h.Mark)
	if err != nil {
		return nil, err
	}
	h.Mark, h.Writer, h.Through = inc.Next, c.Node, began
	if inc.At.Before(began) { // This machine's clock is fast.
		h.Through = inc.At
	}
	last := h.lastLink()
	link := last.Next(h.Base, inc.At)
	link.HasRecords, link.Encrypted = inc.Records != nil, len(recipients) > 0
	if len(inc.Changes) == 0 && !link.HasRecords && link.Number > 1 && link.At.Sub(last.At) < Heartbeat {
		return &nextIncrement{head: h}, nil
	}
	h.Last, h.Oldest = link.Name(), cmp.Or(h.Oldest, link.At)
	status := c.Ring.Health()
	info := &snapfile.Info{RingID: status.RingID, RingName: status.RingName, Agent: status.Version, Time: link.At}
	info.Chain = snapfile.Chain{Increment: h.Last, BaseTime: h.BaseTime}
	file, err := encodeIncrement(info, inc)
	if err != nil {
		return nil, err
	}
	return &nextIncrement{head: h, file: file, recipients: recipients}, nil
}

func encodeIncrement(info *snapfile.Info, inc *increment.Increment) ([]byte, error) {
	var records []*jsonl.Entry
	if inc.Records != nil {
		records = recordLines(inc.Records)
	}
	var file bytes.Buffer
	err := snapfile.WriteEntries(&file, info, records, func(take func(*jsonl.Entry) error) error {
		for _, change := range inc.Changes {
			line := &jsonl.Entry{Key: change.Key, Deleted: change.Entry == nil}
			if e := change.Entry; e != nil {
				line.Value, line.Flags, line.Expires = e.Value, e.Flags, e.ExpiresAfter
			}
			if err := take(line); err != nil {
				return err
			}
		}
		return nil
	})
	return file.Bytes(), err
}

// save stores and verifies the file of c.unsaved, and then makes it the end of the chain.
func (c *Chain) save(ctx context.Context) error {
	if name, file, recipients := c.unsaved.head.Last, c.unsaved.file, c.unsaved.recipients; file != nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout+time.Duration(len(file)/minUploadRate)*time.Second)
		defer cancel()
		err := c.Use(ctx, func(s Store) error {
			_, err := Put(ctx, s, name, true, bytes.NewReader(file), recipients)
			return err
		})
		if err != nil {
			return err
		}
		c.unsaved.file = nil
	}
	next := c.unsaved.head
	err := next.write(ctx, c.Jobs)
	if isConflict(err) { // The head may have been rewritten without moving.
		err = changeHead(ctx, c.Jobs, func(h *head) bool {
			isThere := h.isAt(c.tried)
			h.Last, h.Mark, h.Writer, h.Through = next.Last, next.Mark, next.Writer, next.Through
			h.Oldest = cmp.Or(h.Oldest, next.Oldest)
			return isThere
		})
	}
	if err != nil {
		return fmt.Errorf("record the increment in the ring: %w", err)
	}
	c.unsaved, c.tried = nil, head{}
	return nil
}
