package feed

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Ring provides access to a ring for the duration of one call. Its methods block, and fail once the caller's
// deadline has passed. Changes returns their errors unchanged.
type Ring interface {
	// Read, Each, Now and Sleep are as in txn.Registers.
	Read(key string) (register.Value, error)
	Each(n int, do func(i int) error) error
	Now() time.Duration
	Sleep(d time.Duration) error

	// Placement returns the configuration that this node is in now.
	Placement() (*ring.Placement, error)
	// RoundTrip returns the round-trip time to the farthest live member.
	RoundTrip() time.Duration
	// Rewrite runs an identity round on a key; see register.Shard.Rewrite.
	Rewrite(key string) error

	// Logs sends each member its request, concurrently, and passes the replies to receive, one at a time. It
	// returns once every member has answered, failed or timed out, or earlier if the last result of receive
	// allows that. Missing replies are not an error.
	Logs(members []ring.Node, request func(member ring.Node) *LogRequest, receive func(member ring.Node, reply *LogReply) Wait) error
	// Cells is like Logs.
	Cells(members []ring.Node, request *CellsRequest, receive func(member ring.Node, reply *CellsReply) Wait) error

	// Await waits until a member may have an entry in the call's scope after its position in idle.Read, or until
	// the node's configuration is no longer that of idle.Epoch, but at most for d. It may return earlier. For any
	// member with a position in idle, it may return a later one up to which the log is known to have no such entry.
	Await(idle *Idle, d time.Duration) (quiet map[ring.Node]Position, err error)
}

// Wait says how long to wait for the members that have not answered yet. It affects only latency and progress.
type Wait uint8

const (
	// WaitNone ends the wait.
	WaitNone Wait = 1 + iota
	// WaitBriefly waits a few milliseconds, for responsive members that are about as near as the others.
	WaitBriefly
	// WaitPatiently waits long enough for responsive members at any distance.
	WaitPatiently
	// WaitResponsive waits for the members that appear to be responsive, until their requests time out.
	WaitResponsive
	// WaitAll waits for all members, until their requests time out. It applies before the first reply.
	WaitAll
)
