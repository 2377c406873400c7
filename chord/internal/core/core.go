package core

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// ValueSizeLimit keeps a value and its metadata well within a mesh frame and a store batch.
const ValueSizeLimit = 15 << 20

// Config holds the settings that several components need. chord.Config documents them.
type Config struct {
	Name    string
	Role    mesh.Role
	Zone    string
	DataDir string
	Memory  bool
	Limits  backend.Limits
	// Level is the highest ring level that this node knows, and BaseLevel the lowest at which it works.
	BaseLevel, Level int
	// HeldLevel is chord.Config.MaxRingLevel.
	HeldLevel     int
	MaxClockDrift time.Duration
	// Env provides Network, FS and Wall.
	env.Env
	// MeasureDisk, unless nil, replaces the store's measurement of its disk. Tests set it.
	MeasureDisk func() store.Space

	// NewRemovedError returns the error for FailRemoved. Its type is part of the API of package chord.
	NewRemovedError func(reason string) error

	Log hclog.Logger
	// Metrics may be nil.
	Metrics *metrics.Metrics
}

// Hooks let the core notify the components above it. They are set while the node is opened.
type Hooks struct {
	// OnReachable is called each time that Peers.Avoided changes for a node. Calls do not overlap.
	OnReachable func(node ring.Node)
	// OnFail runs after the node has failed and its mesh and gossip are closed.
	OnFail func()
}

// Core is the state that all components of a node share.
type Core struct {
	Config

	// These fields are set while the node is opened, and do not change afterwards.
	ID     ring.ID
	Store  *store.Store // nil for a client
	Mesh   *mesh.Mesh
	Gossip *gossip.Gossip
	Peers  *Peers

	Activity ActivityTracker
	Clock    *Clock

	hooks   Hooks
	started time.Time

	ring     atomic.Pointer[RingState] // nil until the node has a configuration
	ready    chan struct{}             // closed when ring is set
	inQuorum atomic.Bool               // see InQuorum

	disk       atomic.Pointer[diskspace.Space] // nil until the disk has been measured
	fullSince  atomic.Int64                    // the uptime at which the disk last became full
	quorumSync atomic.Int64                    // see SetQuorumSyncTime
	overdue    atomic.Int64                    // how many checks in a row found a sync overdue

	ctx        context.Context // ends when the node fails or is closed
	stop       context.CancelFunc
	opened     chan struct{} // closed by MarkOpened
	wg         sync.WaitGroup
	background background
	closed     atomic.Bool

	mu     sync.Mutex
	reason string // why the node is not serving
	failed error  // set at most once
	done   chan struct{}
}

// New returns the core of a node that is starting.
func New(cfg Config) *Core {
	cfg.Env = cfg.Env.WithDefaults()
	c := &Core{
		Config: cfg, started: time.Now(), reason: "starting",
		ready: make(chan struct{}), done: make(chan struct{}), opened: make(chan struct{}),
	}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.Peers = newPeers(c)
	c.Clock = &Clock{wall: c.Wall, uptime: c.Uptime, tolerance: c.MaxClockDrift / 2, suspect: make(chan struct{}, 1)}
	return c
}

// SetHooks sets the hooks. It must be called before the store is opened.
func (c *Core) SetHooks(hooks Hooks) { c.hooks = hooks }

// Uptime is the node's monotonic clock.
func (c *Core) Uptime() time.Duration { return time.Since(c.started) }

// Now returns the monotonic clock and the ring time, in the form that shards take.
func (c *Core) Now() register.Now {
	uptime := c.Uptime()
	now, _ := c.Clock.at(uptime)
	return register.Now{Mono: uptime, Wall: register.FineTimestamp(now)}
}
