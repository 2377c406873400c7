package membership

import (
	"context"
	"encoding/json"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// progressTimeout bounds a request for a member's progress.
const progressTimeout = 2 * time.Second

// withFences is the body of a progress request before a forced removal. It also asks for the member's fence table and
// its damage.
var withFences = []byte{1}

// ProgressReply reports a member's progress in a ring change.
type ProgressReply struct {
	Epoch  uint64
	Synced bool
	Sync   ringadmin.SyncProgress
	// Work increases as long as the copy makes progress.
	Work uint64
	// Held is the reason why the copy is blocked, if it is.
	Held string
	// Clean is set once the member has purged all keys that it does not own.
	Clean bool
	// Level is the highest ring level that the member and the running clients that it knows of support.
	Level int
	// Fences is the member's fence table, if the request was withFences.
	Fences fencing.Table `codec:",omitempty"`
	// UnreadableCount and Unreadable count and name the keys that the member cannot read, and UnknownDamage is set if it
	// cannot tell which those are. They are valid only if the request was withFences. ChecksDamage is then always set,
	// because 0.7.0 reads it.
	ChecksDamage    bool   `codec:",omitempty"`
	UnreadableCount int    `codec:",omitempty"`
	Unreadable      string `codec:",omitempty"`
	UnknownDamage   bool   `codec:",omitempty"`
	// Room is how many bytes the member can copy in a forced removal, and DataBytes is the size of the keys that it has.
	// A member with a disk sets them if the request was withFences.
	Room      uint64 `codec:",omitempty"`
	DataBytes uint64 `codec:",omitempty"`
	// Zone is the zone in the member's settings, once the member counts toward quorums.
	Zone string `codec:",omitempty"`
	// Stopping is set once the member has begun to stop.
	Stopping bool `codec:",omitempty"`
	// Unconfirmed is the change that waits for the operator at the member: a ringadmin.ZoneChange, as JSON.
	Unconfirmed []byte `codec:",omitempty"`
}

// RequestProgress requests the progress of every member of conf, and omits those that do not answer in
// time. The argument with is nil or withFences.
func (r *Reconfigurer) RequestProgress(ctx context.Context, conf *ring.Configuration, with []byte) map[ring.ID]*ProgressReply {
	members := conf.All()
	ids := make([]ring.ID, len(members))
	for i, m := range members {
		ids[i] = m.ID
	}
	return core.CallEach(ctx, ids, progressTimeout, func(ctx context.Context, id ring.ID) (*ProgressReply, error) {
		if id == r.core.ID {
			return r.onProgress(with)
		}
		reply := &ProgressReply{}
		return reply, r.core.Mesh.Call(ctx, id.Node(), core.CallProgress, append([]byte{}, with...), reply)
	})
}

// onProgress reports this member's progress in the current ring change.
func (r *Reconfigurer) onProgress(with []byte) (*ProgressReply, error) {
	st, err := r.core.RequireRing()
	if err != nil {
		return nil, err
	}
	conf := st.Placement.Configuration()
	reply := &ProgressReply{Epoch: conf.Epoch, Clean: st.Purged(), Level: r.acceptableLevel(conf), Stopping: r.driver.Stopping()}
	if s := r.copierFor(st); s != nil {
		reply.Synced = s.done.Load() && r.core.InQuorum()
		reply.Sync, reply.Held = s.progress()
		reply.Work = s.reportWork()
	}
	if r.core.InQuorum() { // a process that runs on a copy of the data directory must not move the member
		reply.Zone = r.core.Zone
	}
	if c := r.localUnconfirmed(); c != nil {
		if reply.Unconfirmed, err = json.Marshal(c); err != nil {
			return nil, err
		}
	}
	if len(with) > 0 {
		reply.Fences = r.fencing.EncodeTable()
		reply.UnreadableCount, reply.Unreadable, err = r.repair.Unreadable(r.core.Context())
		reply.ChecksDamage, reply.UnknownDamage = true, err != nil
		if r.core.Store != nil {
			r.core.UpdateDiskSpace()
			reply.Room, reply.DataBytes = r.core.DiskSpace().Until(diskspace.Critical), r.core.Store.DataBytes()
		}
	}
	return reply, nil
}

func toAnswers(replies map[ring.ID]*ProgressReply) map[ring.ID]reconfig.MemberProgress {
	answers := map[ring.ID]reconfig.MemberProgress{}
	for id, p := range replies {
		answers[id] = reconfig.MemberProgress{Epoch: p.Epoch, Copied: p.Synced, Work: p.Work, Held: p.Held, Clean: p.Clean, Level: p.Level, Zone: p.Zone, Stopping: p.Stopping}
	}
	return answers
}
