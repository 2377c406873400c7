package pgsocket

import (
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A host that has got the lock reloads its keyring, lists its leases, and reads them in the background. It seals itself if
// its agent dies meanwhile, and with unseal keys, only people can undo that. It does not say when it is done, so the agent
// counts its reads. Time counts only while the agent runs, because a pause of the machine stops the host too.

const (
	// takeoverCheck is how often the agent looks at the progress of a takeover.
	takeoverCheck = 100 * time.Millisecond
	// takeoverPatience is the time without progress after which a takeover counts as finished although leases are unread.
	takeoverPatience = 5 * time.Second
	// maxTakeover bounds a takeover that clients prolong by listing leases.
	maxTakeover = 10 * time.Minute
)

// A takeover is the first part of a term.
type takeover struct {
	// unread counts the leases and their folders that the host knows of, apart from the top folder, less those that it has
	// read. It is negative once the host has read them all. The reads of clients count too, which can only shorten the takeover.
	unread atomic.Int64
	// progress counts the listings, and the reads that were due.
	progress atomic.Int64
	done     atomic.Bool
}

// noteListing records a page of a listing. The first page counts as the read of the folder. The claim may be nil.
func (c *claim) noteListing(folder string, isFirstPage bool, names int) {
	if c == nil || c.takeover.done.Load() || !hostkeys.IsLease(folder) {
		return
	}
	if isFirstPage {
		names--
	}
	c.takeover.unread.Add(int64(names))
	c.takeover.progress.Add(1)
}

// noteRead records the read of a key. The claim may be nil.
func (c *claim) noteRead(key string) {
	if c != nil && !c.takeover.done.Load() && hostkeys.IsLease(key) && c.takeover.unread.Add(-1) >= -1 {
		c.takeover.progress.Add(1)
	}
}

// followTakeover returns when the takeover has finished, or the host has unlocked.
func (c *claim) followTakeover() {
	t := &c.takeover
	defer t.done.Store(true)
	var seen int64
	var quiet time.Duration
	for range maxTakeover / takeoverCheck {
		sleep(c.wanted, takeoverCheck)
		quiet += takeoverCheck
		if progress := t.progress.Load(); progress != seen {
			seen, quiet = progress, 0
		}
		hasReadAll := seen > 0 && t.unread.Load() < 0
		if c.wanted.Err() != nil || quiet >= takeoverPatience || hasReadAll && quiet >= leaseLoadingPause {
			return
		}
	}
}

// loadsLeases reports whether the host has begun to list its leases, and has not finished reading them.
func (t *takeover) loadsLeases() bool { return !t.done.Load() && t.progress.Load() > 0 }
