package ringadmin

import "context"

// Admin is the operator's interface to a node. The HTTP API and the CLI are built on it.
type Admin interface {
	// Status describes this node.
	Status(ctx context.Context) (*Status, error)
	// Members lists every node known to gossip, sorted by name.
	Members(ctx context.Context) ([]Member, error)
	// Ring returns the configuration that assigns keys to members.
	Ring(ctx context.Context) (*Ring, error)
	// Locate returns the owners of a key and the state of each owner's copy.
	Locate(ctx context.Context, key string) (*Location, error)
	// Leave removes this member from the ring. It hands its keys over to the other members and returns once
	// it owns none and they can serve without it. The node then serves as a client until it is closed, and
	// does not rejoin by itself. Leave fails with Invalid if this is the only member, or becomes the only one.
	Leave(ctx context.Context) error
	// Remove removes members from the ring; see RemoveRequest. It returns once the change has started. It
	// refuses to remove a live member, which should call Leave instead.
	Remove(ctx context.Context, req RemoveRequest) (*RemoveReport, error)
	// Verify compares the owners' copies of one page of keys.
	Verify(ctx context.Context, q VerifyQuery) (*VerifyPage, error)
}

// Status describes one node.
type Status struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Version string `json:"version"`
	// Role is "member" or "client".
	Role string `json:"role"`
	// Zone is the availability zone in the node's settings, if any.
	Zone string `json:"zone,omitempty"`
	// State is "starting", "serving", "stalled" (its disk is unresponsive), "failed" or "stopping".
	State string `json:"state"`
	// Reason says why the state is not "serving".
	Reason string `json:"reason,omitempty"`
	// NotReady says why a node should get no callers, and should not count as a copy of the data, although its
	// state is "serving". It names no member. See [Status.Ready].
	NotReady string `json:"not_ready,omitempty"`
	// RingName is the ring's name in the node's settings, if any.
	RingName string `json:"ring_name,omitempty"`
	RingID   string `json:"ring_id,omitempty"`
	Epoch    uint64 `json:"epoch"`
	// Level is the same as Ring.Level, or 0 if the node is not in a ring.
	Level int `json:"level,omitempty"`
	// Quorum reports that enough members answer this node for every key to be served.
	Quorum bool `json:"quorum"`
	// AllUnavailable reports that so few members answer this node that no key has a quorum.
	AllUnavailable bool `json:"all_unavailable,omitempty"`
	// NeedsDamaged reports that Quorum holds only because it counts members with damaged data. The keys that those
	// cannot read may be unavailable.
	NeedsDamaged bool `json:"needs_damaged,omitempty"`
	// DroppedCount counts the keys whose damaged copies this member has dropped in a forced removal, until the next ring
	// change or its restart. A range of keys whose names are lost counts as one. DroppedKeys names the first of them;
	// the HTTP API replaces the names with a hint unless the caller may read all keys, sessions and ACLs.
	DroppedCount int    `json:"dropped_count,omitempty"`
	DroppedKeys  string `json:"dropped_keys,omitempty"`
	// MayFail is the number of further member failures that the ring tolerates before some keys become
	// unavailable. A negative value is the number of members by which the ring is already short. It is nil
	// if there is no ring.
	MayFail *int `json:"may_fail,omitempty"`
	// ZoneMayFail reports whether every key would remain available if any one zone failed now. It is nil
	// if the ring has no zones or MayFail is nil.
	ZoneMayFail *bool `json:"zone_may_fail,omitempty"`
	// Zones lists the ring's zones, sorted by name. It is nil whenever ZoneMayFail is.
	Zones *[]ZoneStatus `json:"zones,omitempty"`
	// Copies is the same as Ring.Copies.
	Copies int `json:"copies,omitempty"`
	// Halted reports that the ring currently serves no keys, regardless of how many members are alive.
	// Standby or Problems gives the reason.
	Halted bool `json:"halted,omitempty"`
	// Standby is nil unless the ring is a standby.
	Standby *StandbyStatus `json:"standby,omitempty"`
	// Problems lists the conditions that need an operator's attention, each with advice, or is nil if there
	// are none. It is a pointer so that Status stays comparable.
	Problems *[]string `json:"problems,omitempty"`
	// Warnings is like Problems, but for conditions that may be intended and can last indefinitely, such as
	// a ring in only two zones. They should not trigger an alert.
	Warnings *[]string `json:"warnings,omitempty"`
	// Diagnostics lists the same conditions as Problems and Warnings, with their kinds. It is nil if there are none.
	Diagnostics *[]Diagnostic `json:"diagnostics,omitempty"`
	// Unhealthy lists the members that something is wrong with, sorted by name, or is nil if there are none.
	Unhealthy *[]MemberCondition `json:"unhealthy,omitempty"`
	// Alive and Members count the members of the ring.
	Alive   int `json:"alive"`
	Members int `json:"members"`
	// Keys is the number of keys stored on this node. Unless KeysExact is set, it is an estimate that also
	// counts recent overwrites and deletions, and so differs between members that hold the same keys.
	Keys uint64 `json:"keys"`
	// KeysExact reports that Keys was counted, which a node does up to 20,000 keys or 16 MiB of names. The count may
	// miss the most recent writes.
	KeysExact bool `json:"keys_exact,omitempty"`
	// DiskBytes is the disk space that the data directory occupies, as du counts it.
	DiskBytes uint64 `json:"disk_bytes"`
	// DiskFree and DiskTotal are the free and total bytes of the disk, or of the memory that stands for it, or 0 if unknown.
	DiskFree  uint64 `json:"disk_free,omitempty"`
	DiskTotal uint64 `json:"disk_total,omitempty"`
	// ClockAhead is the number of seconds by which this node's clock is ahead of most members' clocks, or
	// nil if unknown.
	ClockAhead    *float64 `json:"clock_ahead,omitempty"`
	UptimeSeconds float64  `json:"uptime_seconds"`
	// GossipAddr and MeshAddr are the addresses at which other nodes reach this one.
	GossipAddr string `json:"gossip_addr,omitempty"`
	MeshAddr   string `json:"mesh_addr,omitempty"`
	HTTPAddr   string `json:"http_addr,omitempty"`
	DataDir    string `json:"data_dir,omitempty"`
	// Hosted reports that the node runs for a host, as a plugin or embedded, and not as an agent.
	Hosted bool `json:"hosted,omitempty"`
	// PeersConnected counts the mesh's direct connections.
	PeersConnected int `json:"peers_connected"`
	// Change describes what a ring change in progress is waiting for.
	Change string `json:"change,omitempty"`
	// Repair is nil for a client.
	Repair *RepairStatus `json:"repair,omitempty"`
	// Snapshots lists who saves the ring's snapshots on a schedule, with the newest snapshot first. It is nil if
	// nobody does.
	Snapshots *[]SnapshotSchedule `json:"snapshots,omitempty"`
	// Increments is nil unless a node of the ring has the setting snapshot_increment.
	Increments *IncrementStatus `json:"increments,omitempty"`
	// Host is nil unless the node has a PostgreSQL socket.
	Host *HostStatus `json:"host,omitempty"`
	// HostClusters lists the clusters that use such sockets of any node, as of a few seconds ago, sorted by prefix. It is
	// nil if there are none, or if the ring does not answer.
	HostClusters *[]HostCluster `json:"host_clusters,omitempty"`
}

// Ready reports whether the node holds its copies and can serve.
func (s *Status) Ready() bool { return s.State == "serving" && s.NotReady == "" }

// A Diagnostic is a problem or a warning in a form that programs can recognize.
type Diagnostic struct {
	// Kind is a stable name, such as "members_down"; see docs/problems.md. Later versions may add others.
	Kind string `json:"kind"`
	// Severity is SeverityProblem or SeverityWarning. It is the same for all diagnostics of a kind.
	Severity string `json:"severity"`
	// Message is the text in Status.Problems or Status.Warnings, and Remedy the general advice for the kind. Their
	// wording may change.
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// The values of Diagnostic.Severity.
const (
	SeverityProblem = "problem"
	SeverityWarning = "warning"
)

// MemberCondition says what is wrong with a member, as one node sees it.
type MemberCondition struct {
	Name string `json:"name"`
	// Condition is the most serious of these. Later versions may add others.
	//
	//	down         Neither gossip nor requests reach it.
	//	unreachable  Gossip reaches it, but requests do not.
	//	stalled      Its disk does not respond.
	//	rejoining    It has restarted, and its peers have not admitted it yet.
	//	damaged      It abstains for keys whose copies are damaged.
	//	relayed      It answers, but the direct link to it is broken.
	//	full         Its disk has no room for new data.
	//	clock        Its clock is wrong.
	//	slow         Its disk or link is much slower than its distance explains.
	Condition string `json:"condition"`
}

// ZoneStatus describes one availability zone of the ring.
type ZoneStatus struct {
	Name string `json:"name"`
	// Alive and Members count the zone's members. The zone is down if Alive is 0.
	Alive   int `json:"alive"`
	Members int `json:"members"`
	// MayFail reports whether every key would be available without this zone, given the members that have
	// already failed elsewhere.
	MayFail bool `json:"may_fail"`
}

// Member is one node as gossip sees it.
type Member struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Role is "member" or "client".
	Role string `json:"role"`
	// Zone is the availability zone in the node's settings or, if they have none, its zone in the ring.
	Zone string `json:"zone,omitempty"`
	// State is "alive", "suspect", "dead" or "left".
	State      string `json:"state"`
	GossipAddr string `json:"gossip_addr"`
	MeshAddr   string `json:"mesh_addr"`
	HTTPAddr   string `json:"http_addr,omitempty"`
	Version    string `json:"version,omitempty"`
}

// Ring is the ring's configuration as this node knows it.
type Ring struct {
	RingID string `json:"ring_id"`
	Epoch  uint64 `json:"epoch"`
	// Joint reports that a ring change is in progress.
	Joint    bool `json:"joint"`
	Replicas int  `json:"replicas"`
	// Copies is the number of copies of each key in a ring with zones, whose layout may allow fewer than
	// Replicas. It is 0 in a ring without zones, which keeps Replicas copies, or one on each member if it
	// has fewer members.
	Copies int `json:"copies,omitempty"`
	// Level determines which features the ring uses and which versions may join it. It rises once all nodes
	// run a version that supports a higher level.
	Level int `json:"level"`
	// Upgrade names the nodes that the next level is waiting for, if any.
	Upgrade string       `json:"upgrade,omitempty"`
	Members []RingMember `json:"members"`
	// Change describes what a ring change in progress is waiting for.
	Change string `json:"change,omitempty"`
}

// RingMember describes one member of the ring.
type RingMember struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Zone is the zone by which the ring places the member's keys, if the ring has zones. FormerZone is set
	// while a ring change moves the member from another zone.
	Zone       string `json:"zone,omitempty"`
	FormerZone string `json:"former_zone,omitempty"`
	// State is as in Member, or "unknown" if gossip has never seen the member.
	State  string `json:"state"`
	Addr   string `json:"addr"`
	Tokens int    `json:"tokens"`
	// Share is the fraction of all copies that this member stores, from 0 to 1.
	Share float64 `json:"share"`
	// Change is "joins" or "leaves" during a ring change, and empty for a member that stays. During a
	// change, Share is the share that the member will have afterwards.
	Change string `json:"change,omitempty"`
	// Synced reports, during a ring change, that the member has copied all the keys that it will own. Sync
	// is its progress, or nil if the member did not report any.
	Synced bool          `json:"synced,omitempty"`
	Sync   *SyncProgress `json:"sync,omitempty"`
	// DownSeconds is how long this node has seen the member down, or 0. ReapSeconds is the downtime at which
	// the member is due for removal, or 0 if no such limit applies.
	DownSeconds float64 `json:"down_seconds,omitempty"`
	ReapSeconds float64 `json:"reap_seconds,omitempty"`
}

// Location describes where a key is stored.
type Location struct {
	Key string `json:"key"`
	// Points are the key's five positions on the ring, in hex (384 bits).
	Points []string `json:"points"`
	// Owners are in order of preference; the first is the primary.
	Owners []OwnerCopy `json:"owners"`
	// Former lists the owners that the key loses in the ring change in progress. Until the change
	// completes, a majority of the old owners must answer too.
	Former []OwnerCopy `json:"former,omitempty"`
}

// OwnerCopy describes one owner's copy of a key.
type OwnerCopy struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Zone is as in RingMember.
	Zone string `json:"zone,omitempty"`
	// State is as in Member.
	State string `json:"state"`
	// Ballot is the accepted ballot. It is "" if the owner did not answer and "none" if the owner has no
	// copy.
	Ballot string `json:"ballot"`
	// Index is the modify index of the copy.
	Index uint64 `json:"index"`
	// Live is false for a tombstone or a missing copy.
	Live bool `json:"live"`
	// Error says why there is no ballot.
	Error string `json:"error,omitempty"`
}
