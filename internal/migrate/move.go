package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
)

// One Raft directory cannot show that it is complete: depending on the order in which the servers were stopped, it may lack
// any number of acknowledged writes. The server that has acknowledged a write has applied it, so the directory with the
// highest applied index has all of them.
//
// A move therefore runs once for each server, in any order. It imports a directory only if that is newer than what the ring
// has. The ring's migration mark lists the servers so far, and keeps all servers from starting until that list is complete.

// moveLife is how long a move may pause. After that, its servers may have run again, and must be compared anew.
const moveLife = 15 * time.Minute

// A Move is the state of a move from Raft storage.
type Move struct {
	// Servers are those that have been compared.
	Servers []RaftServer `json:"servers"`
	// Imported is the index of the directory that the ring equals, or 0. Keys and SHA256 are as in its ImportReport.
	Imported uint64    `json:"imported_index"`
	Keys     int       `json:"keys"`
	SHA256   string    `json:"sha256"`
	Updated  time.Time `json:"updated"`
	// Finished is set once servers can start.
	Finished bool `json:"finished"`
}

// Newest returns the server with the highest index.
func (v *Move) Newest() RaftServer {
	return slices.MaxFunc(v.Servers, func(a, b RaftServer) int { return cmp.Compare(a.Index, b.Index) })
}

// Remaining returns the number of servers that have yet to be compared.
func (v *Move) Remaining() int { return max(len(v.Newest().Peers)-len(v.Servers), 0) }

// add adds a server. It forgets the earlier ones if they are out of date.
func (v *Move) add(s RaftServer) error {
	isSame := func(other RaftServer) bool { return other.Name == s.Name && other.Machine == s.Machine }
	hasRun := slices.ContainsFunc(v.Servers, func(other RaftServer) bool { return isSame(other) && other.Index != s.Index })
	if hasRun || time.Since(v.Updated).Abs() > moveLife {
		*v = Move{}
	}
	for _, other := range v.Servers {
		if !slices.ContainsFunc(s.Peers, func(id string) bool { return slices.Contains(other.Peers, id) }) {
			return fmt.Errorf("%s and %s belong to different clusters, with the servers %q and %q; nothing was written",
				s.Name, other.Name, s.Peers, other.Peers)
		}
	}
	v.Servers = append(slices.DeleteFunc(v.Servers, isSame), s)
	return nil
}

// moveMark is the migration mark of a move. It extends hostkeys.DestinationMark.
type moveMark struct {
	hostkeys.MigrationMark
	Move Move `json:"move"`
}

// move runs an import of VaultRaft.
func (m *Import) move(ctx context.Context, f format) (*ImportReport, error) {
	report := &ImportReport{Format: m.Format, Path: m.Path, DryRun: m.DryRun}
	dir, err := openRaftDir(m.Path)
	if err != nil {
		return report, err
	}
	defer dir.close()
	server, err := dir.describe()
	if err != nil {
		return report, err
	}
	if m.DryRun || m.Ahead {
		report, err = m.runAll(ctx, f)
		report.Server = &server
		return report, err
	}
	ctx, unlock, err := m.lockMove(ctx)
	if err != nil {
		return report, err
	}
	defer unlock()
	v, err := m.readMove(ctx)
	if err == nil {
		err = v.add(server)
	}
	if err != nil {
		return report, err
	}
	if server.Index > v.Imported {
		if report, err = m.runAll(ctx, f); err != nil {
			return report, err
		}
		v.Imported, v.Keys, v.SHA256 = server.Index, report.Keys, report.SHA256
	}
	report.Server = &server
	if err := m.writeMove(ctx, v); err != nil {
		return report, err
	}
	report.Move = v
	return report, nil
}

// lockMove waits until no other server is being imported. The context ends if the lock is lost.
func (m *Import) lockMove(ctx context.Context) (_ context.Context, unlock func(), _ error) {
	locker, ok := m.Backend.(backend.Locker)
	if !ok {
		return nil, nil, errors.New("the backend has no locks")
	}
	if err := checkReachable(ctx, m.Backend, m.Timeout); err != nil {
		return nil, nil, err
	}
	session := backend.SessionOptions{Name: "import " + VaultRaft, Behavior: backend.BehaviorDelete, LockDelay: backend.NoLockDelay}
	lock, err := locker.Lock(ctx, backend.LockOptions{Key: m.Prefix + hostkeys.MoveLock, Own: session})
	if err != nil {
		return nil, nil, fmt.Errorf("wait for the import of another server: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-lock.Lost():
			cancel(errors.New("the import has lost its lock; run it again"))
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		cancel(nil)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptGrace)
		defer cancel()
		// Deleting the key releases the lock, and leaves nothing among the server's keys. Otherwise the session's end does that.
		isHeld := backend.TxnOp{Verb: backend.VerbCheckSession, Key: lock.Key(), Session: lock.Session()}
		if t, ok := m.Backend.(backend.Transactional); ok {
			_, _ = t.Txn(ctx, []backend.TxnOp{isHeld, {Verb: backend.VerbDelete, Key: lock.Key()}})
		}
		_ = lock.Unlock(ctx)
	}, nil
}

// readMove returns the move that the ring's mark records. It is empty if there is none.
func (m *Import) readMove(ctx context.Context) (*Move, error) {
	e, err := m.get(ctx, m.Prefix+hostkeys.Migration)
	var mark moveMark
	if e != nil {
		_ = json.Unmarshal(e.Value, &mark) // Another program's mark has no move.
	}
	return &mark.Move, err
}

// writeMove records a move in the mark, or removes the mark if the move is complete.
func (m *Import) writeMove(ctx context.Context, v *Move) error {
	v.Updated, v.Finished = time.Now().UTC(), v.Remaining() <= m.Missing
	if v.Finished {
		return m.removeMark(ctx)
	}
	value, err := json.Marshal(moveMark{hostkeys.MigrationMark{Start: v.Updated, Destination: true}, *v})
	if err != nil {
		return err
	}
	return m.writeMark(ctx, value)
}
