package restore

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Ring is the environment of the node that runs a restore. Calls block, and fail when the caller's deadline
// expires.
type Ring interface {
	// Current returns the configuration that the node has entered, and its term.
	Current() (conf *ring.Configuration, term uint64)
	// Propose calls reconfig.Driver.Restore.
	Propose(cur *ring.Configuration, name string) error
	// Announce waits briefly for the other members to enter the current configuration.
	Announce()
	// InTerm calls do with registers that work only in one term. After a transient failure it calls do again,
	// until the term ends or do has made no progress for a long time. Operations on the registers do not
	// time out before that.
	InTerm(term uint64, do func(r Registers) error) error
	// Concurrently runs the jobs that feed adds, many at a time. It returns the first error once every
	// started job has ended. size is the memory that a job holds, in bytes.
	Concurrently(feed func(add func(size int, job func() error) error) error) error
	// Detached calls do with a Ring that has its own deadline, for cleaning up after a failure.
	Detached(do func(r Ring) error) error
	// Transactions returns the node's coordinator.
	Transactions() *txn.Coordinator
	// Now reads a monotonic clock.
	Now() time.Duration
	// Sleep waits for about d.
	Sleep(d time.Duration) error
}

// Registers provides access to the ring's keys during one term.
type Registers interface {
	txn.Registers
	fence.Ring
	// Open implements listing.RingFunc.
	Open(missed int) (listing.Ring, error)
	// Page asks one member for the cells that it holds, in their encoded form.
	Page(member ring.Node, q *listing.ScanRequest) (*listing.ScanReply, error)
	// Usable reports whether a member is believed to be up.
	Usable(member ring.Node) bool
}
