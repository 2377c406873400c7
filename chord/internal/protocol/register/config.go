package register

import (
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Cells reads the cells that an acceptor has persisted or has handed out to be persisted.
type Cells interface {
	// Load returns the cell of key, or the zero cell if there is none. An error stops the shard
	// permanently, unless it is ErrUnreadable. With that error, the cell's Accepted is either zero or the
	// ballot of the cell that cannot be read.
	Load(key string) (Cell, error)
}

// Ballots is an optional interface of Cells that can find the ballot of a cell without copying its value.
type Ballots interface {
	// LoadBallot returns the ballot of the cell that Load would return, with the same errors.
	LoadBallot(key string) (Ballot, error)
}

// Config configures a Shard. Numeric fields that are zero take their defaults. The timeouts grow with
// the distance between the members; see Shard.SetRoundTrips.
type Config struct {
	// Self is this node.
	Self ring.Node
	// Cells is the member's store. It is nil for a client, which owns no keys.
	Cells Cells
	// Mark is the mark that was durable when the node last stopped. It is zero for a new member.
	Mark Mark
	// Fences is the part of the fence table that was durable when the node last stopped.
	Fences []FenceEntry
	// Rand supplies the jitter for retries.
	Rand *rand.Rand
	// Essential, if not nil, selects a few keys that a full disk keeps accepting until it is exhausted.
	Essential func(key string) bool
	// NoOffers lets a test on three members run the rounds of a larger ring, which begin with a Prepare to all owners.
	NoOffers bool

	// MaxDrift is how far ahead of the local clock a timestamp may be. Default 10 min.
	MaxDrift time.Duration
	// MarkStep is how far the high-water mark is kept ahead of the clock. An active shard syncs one mark
	// per half step, and a restart skips at most one step of clock time. The step grows while syncs are
	// slow. Default 1 s.
	MarkStep time.Duration
	// MaxPromises limits the number of explicit promises, and separately the number of reserved ballots and
	// of keys with a recently lost round. Beyond it, the oldest promise is folded into the floor, which may cost
	// other keys a retry. Default 4096.
	MaxPromises int
	// MaxWaiting limits the operations in progress. Further operations fail with Overloaded. Default 8192.
	MaxWaiting int

	// Attempt is how long a ballot round waits for a quorum before it is retried. Default 500 ms.
	Attempt time.Duration
	// Backoff is the mean delay before the first retry. It doubles with each retry, up to 32 times this
	// value. Default 8 ms.
	Backoff time.Duration
	// Hedge is how long a read waits for the first owners that it asked before it asks all of them. A read waits
	// longer while that has recently been no quicker. Default 40 ms.
	Hedge time.Duration
	// ForwardMin and ForwardMax bound the timeout for a forwarded operation. Within these bounds, the
	// timeout is four times the usual response time. Default 100 ms and 2 s.
	ForwardMin, ForwardMax time.Duration
	// Window limits the ballots that a proposer may use for a forwarded change, measured from the start of
	// the operation. A window that is too small costs round trips under load. A node that takes an
	// operation back advances its clock past the window. Default 500 ms.
	Window time.Duration
	// Avoid is how long a node, and the other members of its zone, are avoided after a forwarded operation
	// to it has timed out. Default 1 s.
	Avoid time.Duration
}

func (c *Config) setDefaults() {
	setDefault(&c.MaxDrift, DefaultMaxDrift)
	setDefault(&c.MarkStep, time.Second)
	setDefault(&c.MaxPromises, 4096)
	setDefault(&c.MaxWaiting, 8192)
	setDefault(&c.Attempt, 500*time.Millisecond)
	setDefault(&c.Backoff, 8*time.Millisecond)
	setDefault(&c.Hedge, 40*time.Millisecond)
	setDefault(&c.ForwardMin, 100*time.Millisecond)
	setDefault(&c.ForwardMax, 2*time.Second)
	setDefault(&c.Window, 500*time.Millisecond)
	setDefault(&c.Avoid, time.Second)
	if c.Rand == nil {
		c.Rand = rand.New(rand.NewPCG(uint64(c.Self), c.Mark.HighWater))
	}
}

func setDefault[T int | time.Duration](v *T, value T) {
	if *v == 0 {
		*v = value
	}
}
