package ringsim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Options selects the workloads and faults of a run. The seed determines everything else.
type Options struct {
	// Seed determines every random choice.
	Seed uint64
	// Duration is how long clients and faults run, in simulated time.
	Duration time.Duration
	// Hot runs more clients on one or two keys, crashes nodes every few milliseconds, and makes the promise
	// tables overflow.
	Hot bool
	// Reconfigure changes the ring continuously: members join, leave and rejoin, and the replica count
	// changes.
	Reconfigure bool
	// Repair enables anti-entropy. Forget enables garbage collection of tombstones.
	Repair, Forget bool
	// Fences adds clients that take locks, raise their fences and make fenced writes, even after they have
	// lost the lock.
	Fences bool
	// Drops adds operators that drop those fences.
	Drops bool
	// Transfers adds clients that transfer money between accounts in transactions and audit the balances.
	Transfers bool
	// Snapshots adds two clients that take snapshots continuously.
	Snapshots bool
	// StaleDisks occasionally restarts a member from an old copy of its disk.
	StaleDisks bool
	// Disaster ends the run by breaking more disks than the ring tolerates, during ring changes. An
	// operator then forces the survivors to continue.
	Disaster bool
	// Restores replaces the clients with a workload in which snapshot restores overtake each other while
	// hosts read and write.
	Restores bool
	// Zones spreads the nodes over zones, and kills or cuts off one zone at a time. Unless the run ends in a
	// Disaster, the last such outage outlasts all other faults. With Reconfigure or Restores, rings also adopt
	// zones and members move between them.
	Zones bool
	// Votes makes every member own every key most of the time, and has clients and transactions commit by
	// votes. It adds clients that end sessions and that append to lists, and crashes coordinators.
	Votes bool
	// Scoped starts a run with Votes in a ring of up to nine members, which do not all own every key.
	Scoped bool
	// Feed adds readers whose caches follow the change feed, and transactions whose coordinators die. The
	// clients write more keys, less often, and the members' logs are trimmed.
	Feed bool
}

// Stats counts what happened in a run.
type Stats struct {
	Operations, Failed, Unknown, Overloaded, Stale, Messages, Lost, Crashes, Cuts, DeadDisks int
	// Offers and Declines count the messages of those kinds.
	Offers, Declines int
	// Joint, Final and Aborted count the configurations entered. Adopted and Dropped count the cells that
	// ring changes copied and purged. Renewed counts the nodes that were wiped and given a new identity.
	Joint, Final, Aborted, Adopted, Dropped, Renewed int
	// Repaired counts the cells that anti-entropy copied to an owner that had missed them. Forgotten counts
	// collected tombstones, once per owner. Learned counts the cells that were copied as chosen because a
	// majority held them.
	Repaired, Forgotten, Learned int
	// Undecided counts the runs in which the checker gave up.
	Undecided int
	// Fences counts the fences raised, and Settled the keys settled for them. Fenced counts the writes that
	// a fence rejected, and Refused the rejected Accept messages.
	Fences, Settled, Fenced, Refused int
	// FenceDrops counts the fences dropped.
	FenceDrops int
	// Transfers counts committed transfers. Audits counts completed audits, and CutAudits those of them
	// that read a consistent cut. KeyListings counts listings without values.
	Transfers, Audits, CutAudits, KeyListings int
	// WitnessListings counts the listings that asked only the near members for changes.
	WitnessListings int
	// Snapshots counts the snapshots that were read completely, and InFlight those of them that met a write
	// in flight. GaveUp counts the snapshots that failed because they could not decide a key.
	Snapshots, InFlight, GaveUp int
	// StaleDisks counts the disks replaced by an old copy, and StaleDetected those that the ring rejected.
	StaleDisks, StaleDetected int
	// Forced counts the rings that were forced to continue without a quorum. Saved counts the reads that
	// found a surviving value afterward.
	Forced, Saved int
	// Restores counts successful snapshot restores, and Overtaken those that another restore superseded.
	Restores, Overtaken int
	// ZoneKills and ZoneCuts count the outages of a whole zone, and JointOutages those that began during a
	// ring change.
	ZoneKills, ZoneCuts, JointOutages int
	// Outlasted counts the outages during which everything was checked to work, and OutlastedLarge those of
	// them that took more than f members. OutageRestarts and OutageJoins count the restarts and joins among
	// those checks, and CutOffNodes the nodes that were checked to serve nothing.
	Outlasted, OutlastedLarge, OutageRestarts, OutageJoins, CutOffNodes int
	// ZonesReaped counts the zones of several members that one change removed unasked, and ZonesReturned the
	// zones that rejoined after their removal.
	ZonesReaped, ZonesReturned int
	// Adoptions counts the rings that adopted zones, Moves the members that changed their zone, and Confirmed
	// the changes that lowered the number of copies because of the zones.
	Adoptions, Moves, Confirmed int
	// UnanimousVotes, StatusVotes and AbortedVotes count the outcomes that coordinators saw. SettledVotes counts
	// the votes that a member had to settle, and RestoredVotes those that were open at a start.
	UnanimousVotes, StatusVotes, AbortedVotes, SettledVotes, RestoredVotes int
	// SharedVotes counts the transactions that committed in one vote with others.
	SharedVotes int
	// Barriers counts the barriers at members with an open vote, ListOperations the appenders' successful
	// operations, and SavedVotes the unanimous votes that were found after a disaster.
	Barriers, ListOperations, SavedVotes int
	// ScopedVotes counts the votes that committed in rings in which not every member owns every key.
	ScopedVotes int
	// CompleteCalls and PartialCalls count the results of the change feed, FeedKeys the keys in them, and TooOld
	// the cursors that it rejected. FeedRewrites counts its identity rounds, and CacheHits the cached keys that
	// outlived a complete call.
	CompleteCalls, PartialCalls, FeedKeys, TooOld, FeedRewrites, CacheHits int
	// Slowest is the highest latency, in simulated time, of an operation that began after the last fault.
	Slowest time.Duration
}

// Add adds the counters of o to s.
func (s *Stats) Add(o Stats) {
	s.Operations += o.Operations
	s.Failed += o.Failed
	s.Unknown += o.Unknown
	s.Messages += o.Messages
	s.Lost += o.Lost
	s.Offers += o.Offers
	s.Declines += o.Declines
	s.Crashes += o.Crashes
	s.Cuts += o.Cuts
	s.Overloaded += o.Overloaded
	s.Stale += o.Stale
	s.DeadDisks += o.DeadDisks
	s.Joint += o.Joint
	s.Final += o.Final
	s.Aborted += o.Aborted
	s.Adopted += o.Adopted
	s.Dropped += o.Dropped
	s.Renewed += o.Renewed
	s.Repaired += o.Repaired
	s.Forgotten += o.Forgotten
	s.Learned += o.Learned
	s.Undecided += o.Undecided
	s.Fences += o.Fences
	s.FenceDrops += o.FenceDrops
	s.Settled += o.Settled
	s.Fenced += o.Fenced
	s.Refused += o.Refused
	s.Transfers += o.Transfers
	s.Audits += o.Audits
	s.CutAudits += o.CutAudits
	s.KeyListings += o.KeyListings
	s.WitnessListings += o.WitnessListings
	s.Snapshots += o.Snapshots
	s.InFlight += o.InFlight
	s.GaveUp += o.GaveUp
	s.StaleDisks += o.StaleDisks
	s.StaleDetected += o.StaleDetected
	s.Forced += o.Forced
	s.Saved += o.Saved
	s.Restores += o.Restores
	s.Overtaken += o.Overtaken
	s.ZoneKills += o.ZoneKills
	s.ZoneCuts += o.ZoneCuts
	s.JointOutages += o.JointOutages
	s.Outlasted += o.Outlasted
	s.OutlastedLarge += o.OutlastedLarge
	s.OutageRestarts += o.OutageRestarts
	s.OutageJoins += o.OutageJoins
	s.CutOffNodes += o.CutOffNodes
	s.ZonesReaped += o.ZonesReaped
	s.ZonesReturned += o.ZonesReturned
	s.Adoptions += o.Adoptions
	s.Moves += o.Moves
	s.Confirmed += o.Confirmed
	s.UnanimousVotes += o.UnanimousVotes
	s.SharedVotes += o.SharedVotes
	s.StatusVotes += o.StatusVotes
	s.AbortedVotes += o.AbortedVotes
	s.SettledVotes += o.SettledVotes
	s.RestoredVotes += o.RestoredVotes
	s.Barriers += o.Barriers
	s.ListOperations += o.ListOperations
	s.ScopedVotes += o.ScopedVotes
	s.SavedVotes += o.SavedVotes
	s.CompleteCalls += o.CompleteCalls
	s.PartialCalls += o.PartialCalls
	s.FeedKeys += o.FeedKeys
	s.TooOld += o.TooOld
	s.FeedRewrites += o.FeedRewrites
	s.CacheHits += o.CacheHits
	s.Slowest = max(s.Slowest, o.Slowest)
}

// Sim is the state of one run.
type Sim struct {
	seed          uint64
	reconfigure   bool
	repair        bool
	forget        bool
	staleDisks    bool
	transfers     bool
	snapshots     bool
	restores      bool
	zones         *zoneState // nil without Options.Zones
	votes         *voteState // nil without Options.Votes
	feed          *feedState // nil without Options.Feed
	kernel        *scheduler.Kernel
	network       *network
	nodes         []*node
	placement     *ring.Placement // of the first configuration; during the final checks, of the last
	register      register.Config
	keys          []string       // keys in use; see noteIndeterminate
	allKeys       []string       // every key ever used
	unknown       map[string]int // number of indeterminate operations, by key
	spareDisks    int            // limits further disk failures; tolerates decides which disks may fail
	thinkTime     time.Duration  // longest pause between a client's operations
	stalls        float64        // probability that a sync stalls
	faultInterval time.Duration  // longest pause between faults
	statusBytes   int            // txn.Config.Named
	healed        bool           // the faults have ended
	began         time.Time
	nextData      int
	nextView      uint64
	history       []porcupine.Operation
	fenceEvents   []fenceEvent
	bankClients   []*bankClient
	listed        map[string]uint64 // highest index that a listing without values has shown, by key
	fenced        map[int]bool      // values of the writes that a fence rejected
	stats         Stats

	initial    *ring.Configuration
	placements map[uint64]*ring.Placement // of the configurations entered, by epoch
	proposed   []*ring.Configuration      // every configuration proposed, chosen or not
	changer    *ringChanger
	forced     map[string]*ring.Placement // by encoding, since forced configurations can share an epoch
	violation  error                      // first invariant violation seen during the run

	// These select the next node to collect tombstones, the next to receive gossip, and the next pair to
	// run anti-entropy.
	gcTurns, gossipTurns roundRobin[*node]
	repairTurns          roundRobin[[2]*node]

	timeouts                reconfig.Timeouts // timeouts of ring changes
	reapAfter               time.Duration
	faultsUntil, driveUntil time.Duration // when faults stop, and when members stop driving ring changes
}

// settleTime is how long after the last fault every operation must have ended. It is well above the longest
// operation timeout.
const settleTime = 20 * time.Second

// newSim returns a simulation without nodes.
func newSim(o Options) *Sim {
	k := &scheduler.Kernel{Rand: rand.New(rand.NewPCG(o.Seed, 0x6368))}
	s := &Sim{seed: o.Seed, reconfigure: o.Reconfigure || o.Restores, repair: o.Repair, forget: o.Forget, staleDisks: o.StaleDisks, transfers: o.Transfers, snapshots: o.Snapshots, restores: o.Restores, kernel: k, placements: map[uint64]*ring.Placement{}, forced: map[string]*ring.Placement{}, unknown: map[string]int{}, fenced: map[int]bool{}, thinkTime: 60 * time.Millisecond, stalls: 0.02, faultInterval: 400 * time.Millisecond, began: time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)}
	s.network = &network{k: k, nodes: map[ring.Node]*node{}, cut: map[[2]ring.Node]bool{}, stats: &s.stats, late: 0.02}
	return s
}

// Run runs one simulation to completion and returns any violation that it finds.
func Run(o Options) (Stats, error) {
	s := newSim(o)
	err := s.play(o)
	err = errors.Join(s.checkCaches(), err)
	return s.stats, err
}

// play runs the workloads and faults of a run, and then checks the ring and the clients' history.
func (s *Sim) play(o Options) error {
	k := s.kernel
	s.network.loss = []float64{0, 0.01, 0.05, 0.15}[k.Rand.IntN(4)]
	s.register = register.Config{
		MaxPromises: 2 + k.Rand.IntN(6),
		MarkStep:    k.Between(50*time.Millisecond, time.Second),
		Attempt:     k.Between(60*time.Millisecond, 300*time.Millisecond),
		ForwardMin:  k.Between(30*time.Millisecond, 100*time.Millisecond),
		Window:      k.Between(20*time.Millisecond, 500*time.Millisecond),
		Avoid:       k.Between(50*time.Millisecond, time.Second),
		Hedge:       k.Between(10*time.Millisecond, 40*time.Millisecond),
	}
	if k.Chance(0.2) {
		s.register.MaxWaiting = 1 + k.Rand.IntN(3)
	}
	if o.Transfers || o.Restores || o.Feed {
		s.register.MaxWaiting = 0 // a transaction runs several operations at once
	}
	if !o.Hot && k.Chance(0.1) { // each restart advances a clock by MarkStep, which adds up
		s.register.MaxDrift = k.Between(4*time.Second, 12*time.Second)
		s.register.MarkStep = k.Between(50*time.Millisecond, 150*time.Millisecond)
	}
	s.keys = []string{"a", "b", "c", "d", "e", "f"}[:1+k.Rand.IntN(6)]
	clients := 4
	if o.Hot {
		clients = 8
		s.keys = s.keys[:min(2, len(s.keys))]
		s.faultInterval = 30 * time.Millisecond
		s.thinkTime = 10 * time.Millisecond
		s.register.MaxPromises = 1
	}
	if o.Feed {
		s.feed = s.newFeedState(o.Duration)
		s.keys = s.feed.chooseKeys()
		s.statusBytes = []int{0, 0, 1}[k.Rand.IntN(3)] // 1 gives each key of a transaction its own part
		s.network.lateWrites = []float64{0, 0.2, 0.5}[k.Rand.IntN(3)]
	}
	s.allKeys = slices.Clone(s.keys)
	if s.reconfigure {
		s.faultsUntil, s.driveUntil = o.Duration, o.Duration+settleTime-5*time.Second
		s.chooseTimeouts()
	}
	if o.Votes {
		s.votes = s.newVoteState(o.Duration)
		s.votes.scoped = o.Scoped
	}
	s.populate(o.Zones)
	f := &faults{sim: s, crash: k.Chance(0.7), cut: k.Chance(0.6), clocks: k.Chance(0.5), disks: k.Chance(0.3), until: o.Duration}
	f.run()
	if s.reconfigure {
		s.stalls = []float64{0.02, 0.02, 0.2}[k.Rand.IntN(3)]
		d := &ringChanger{sim: s, until: o.Duration}
		if o.Disaster {
			d.until += 2 * drainTime
			s.changer = d
		}
		if o.Reconfigure {
			d.run()
		}
		d.gossip()
	}
	if o.Zones {
		z := &zoneFaults{sim: s, finalAt: k.Between(o.Duration/2, o.Duration*9/10), until: o.Duration}
		if o.Disaster {
			z.finalAt = z.until + 1 // never
		}
		z.run()
		if s.reconfigure {
			(&zoneOperator{sim: s, moves: k.Chance(0.4), until: o.Duration}).run()
		}
	}
	if o.Votes {
		s.votes.chooseFaults()
	}
	s.startMaintenance(o.Duration + settleTime - 5*time.Second)
	if o.Feed {
		s.kernel.After(0, s.feed.startWorkload) // after the other workloads, whose pace it changes
	}
	if o.Restores {
		return s.runRestores(o.Duration)
	}
	for id := range clients {
		c := &client{sim: s, id: id, until: o.Duration, seen: map[string]version{}}
		c.run()
	}
	if o.Votes {
		s.votes.startWorkload()
	}
	if o.Fences {
		for id := range 3 + k.Rand.IntN(3) {
			h := &lockHolder{client: client{sim: s, id: 20 + id, until: o.Duration, seen: map[string]version{}}, lock: lockKeys[k.Rand.IntN(len(lockKeys))]}
			h.run()
		}
	}
	if o.Drops {
		for _, lock := range lockKeys {
			d := &fenceDropper{lockHolder: lockHolder{client: client{sim: s, until: o.Duration}, lock: lock}}
			d.run()
		}
	}
	if o.Transfers {
		s.listed = map[string]uint64{}
		for id := range 3 + k.Rand.IntN(3) {
			s.bankClients = append(s.bankClients, &bankClient{sim: s, id: id, until: o.Duration})
		}
		for _, t := range s.bankClients {
			t.run()
		}
	}
	if o.Snapshots {
		for range 2 {
			(&snapshotClient{sim: s, until: o.Duration}).run()
		}
	}
	if o.Disaster {
		s.run(o.Duration)
		return s.disaster()
	}
	s.run(o.Duration + settleTime)
	s.finishRingChanges()
	err := s.finalChecks()
	s.killProcesses()
	return errors.Join(s.checkClients(s.history), err)
}

// checkClients checks the clients' history against the fences and for linearizability.
func (s *Sim) checkClients(history []porcupine.Operation) error {
	history, outlived := applyFences(history, s.fenceEvents, s.fenced)
	decided, checkErr := checkHistory(history)
	if !decided {
		s.stats.Undecided++
	}
	return errors.Join(checkErr, outlived, s.checkAppends())
}

// populate creates the members and up to two client nodes. If the ring is reconfigured, it also creates up
// to three nodes that have not joined yet.
func (s *Sim) populate(zones bool) {
	k := s.kernel
	members := 1 + k.Rand.IntN(7)
	cfg := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 1, Level: ring.Level}
	cfg.New.Replicas = []int{1, 3, 3, 5, 5, 5}[k.Rand.IntN(6)]
	if zones {
		members = s.chooseZones(cfg)
	} else if s.votes != nil {
		members = s.votes.chooseRing(cfg)
	}
	if s.reconfigure && k.Chance(0.1) { // as after an upgrade from an early release
		cfg.Level = 1 + k.Rand.IntN(ring.BaseLevel-1)
	}
	nodes := members + k.Rand.IntN(3)
	joiners := 0
	if s.reconfigure {
		joiners = k.Rand.IntN(4)
	}
	for i := range nodes + joiners {
		n := s.newNode(i, i < members || i >= nodes)
		if zones {
			s.place(n, i)
		}
		if i < members {
			cfg.New.Members = append(cfg.New.Members, n.member())
		}
	}
	cfg.Sort()
	if all := cfg.New.Members; !s.reconfigure && s.votes == nil && len(all) > 1 && k.Chance(0.25) { // stay in the middle of a ring change
		cfg.Epoch = 2
		cfg.Old = &ring.Side{Replicas: 1 + k.Rand.IntN(5), Members: slices.Clone(all[:1+k.Rand.IntN(len(all))])}
		cfg.New.Members = slices.Clone(all[k.Rand.IntN(len(all)):])
	}
	s.spareDisks = len(s.nodes)
	if !zones {
		for _, side := range cfg.Sides() {
			s.spareDisks = min(s.spareDisks, side.Margin(func(ring.Member) bool { return true }))
		}
	} else if k.Chance(0.7) {
		s.spareDisks = 0 // a ring with a broken disk can rarely spare a zone as well
	}
	s.startRing(cfg)
}

// startRing starts all nodes in the first configuration.
func (s *Sim) startRing(cfg *ring.Configuration) {
	if err := cfg.Validate(); err != nil {
		panic(err)
	}
	s.initial, s.proposed = cfg, []*ring.Configuration{cfg}
	s.placement = s.placementOf(cfg)
	for _, n := range s.nodes {
		n.placement = s.placement
		if n.disk != nil {
			n.disk.chain = []*ring.Configuration{cfg}
		}
		n.start()
	}
}

// newNode adds the node with index i, without starting it.
func (s *Sim) newNode(i int, hasDisk bool) *node {
	k := s.kernel
	id := ring.NodeID(fmt.Appendf(nil, "node %d of %d", i, s.seed))
	n := &node{sim: s, name: fmt.Sprint(i), id: id.Node(), rate: 1 + (k.Rand.Float64()-0.5)/100, skew: k.Between(-5*time.Second, 5*time.Second)}
	if hasDisk {
		n.full = id
		n.disk = &disk{node: n, cells: map[string]register.Cell{}, fences: register.Fences{}}
		s.network.nodes[n.id] = n
	}
	s.nodes = append(s.nodes, n)
	return n
}
