package httpapi

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/catalog"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/server"
)

// Recorder is a backend that stores records about the ring, apart from the hosts' keys. The API keeps ACL
// tokens, policies and roles there, and has no ACLs without it.
type Recorder interface {
	// Record returns a record, or nil if it does not exist. A stale read needs no quorum.
	Record(ctx context.Context, name string, stale bool) (*backend.Entry, error)
	// Records returns the records whose names begin with prefix, as of a single point in time.
	Records(ctx context.Context, prefix string) (*backend.ListResult, error)
	// ChangeRecords applies operations to records atomically; see backend.Transactional.
	ChangeRecords(ctx context.Context, ops []backend.TxnOp) error
}

// Host is a backend with the extensions that Consul's session lifetimes and a ring-wide service catalog
// need. Without them, the API approximates these features within the contract of package backend.
type Host interface {
	// CreateLasting is like CreateSession of backend.Sessions, but the session lives for lasts after each
	// renewal, even if that is outside the allowed range of a TTL. It ignores opts.TTL.
	CreateLasting(ctx context.Context, opts backend.SessionOptions, lasts time.Duration) (*backend.Session, error)

	// Announce stores data under a name, apart from the keys. The session holds the name, and the data is
	// deleted when the session ends. Announce fails with Conflict while another session holds the name.
	Announce(ctx context.Context, name string, data []byte, session string) error

	// Announced lists the announced names with their data. The listing's Index grows with each change.
	Announced(ctx context.Context) (*backend.ListResult, error)
}

// LockLister is a backend that can list the keys that a session holds.
type LockLister interface {
	// Locks returns the keys that a live session holds, in order and without values. If there are many, it
	// returns only the first ones.
	Locks(ctx context.Context, session string) (*backend.ListResult, error)
}

// Asker is an Admin that can collect the status of the other members.
type Asker interface {
	// Statuses returns the status that each member of the ring reports, by member ID. It omits members that
	// do not respond promptly.
	Statuses(ctx context.Context) (map[string]*ringadmin.Status, error)
}

// QuorumReporter is an Admin that can report the Quorum field of its status without collecting the rest. The API
// needs that field for every stale read.
type QuorumReporter interface {
	// HasQuorum reports whether every key has a quorum, as far as this node knows. It does not block.
	HasQuorum() bool
}

// HealthReporter is an optional interface of Config.Admin. Without it, health checks call Status.
type HealthReporter interface {
	// Health returns the status without the fields that are costly to compute. It does not block.
	Health() *ringadmin.Status
}

// The server detects these interfaces by type assertion, so its copies must have the same methods.
var (
	_ Recorder       = server.Recorder(Recorder(nil))
	_ Host           = catalog.Host(Host(nil))
	_ LockLister     = server.LockLister(LockLister(nil))
	_ Asker          = server.Asker(Asker(nil))
	_ HealthReporter = server.HealthReporter(HealthReporter(nil))
	_ QuorumReporter = server.QuorumReporter(QuorumReporter(nil))
)
