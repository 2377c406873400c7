package migrate

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// The imports of a move find each other through locks below hostkeys.MoveLocks, which vanish with their holders.
const importerKey, resultKey = "importer", "result"

// An announcement is the value of such a lock.
type announcement struct {
	Server  *RaftServer `json:"server,omitempty"`
	Missing int         `json:"missing,omitempty"`
	Result  *Move       `json:"result,omitempty"`
}

// announcements sums up those of all imports.
type announcements struct {
	servers []RaftServer
	// missing is the highest Import.Missing.
	missing int
	result  *Move
}

// key names the announcement of a server. A second import of the same directory therefore waits for the first.
func (s RaftServer) key() string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(s.Name+"\x00"+s.Machine)))
}

func (s RaftServer) equals(other RaftServer) bool {
	return s.key() == other.key() && s.Index == other.Index
}

// announce waits for a lock. The context ends if the lock is lost.
func (m *Import) announce(ctx context.Context, key string, a announcement) (_ context.Context, withdraw func(), _ error) {
	locker, ok := m.Backend.(backend.Locker)
	if !ok {
		return nil, nil, errors.New("the backend has no locks")
	}
	value, err := json.Marshal(a)
	if err != nil {
		return nil, nil, err
	}
	session := backend.SessionOptions{Name: "import " + VaultRaft, Behavior: backend.BehaviorDelete, LockDelay: backend.NoLockDelay}
	lock, err := locker.Lock(ctx, backend.LockOptions{Key: m.Prefix + hostkeys.MoveLocks + key, Value: value, Own: session})
	if err != nil {
		return nil, nil, fmt.Errorf("join the imports of the other servers: %w", err)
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
		m.withdraw(context.WithoutCancel(ctx), lock)
	}, nil
}

// withdraw deletes the key of a lock, so that nothing remains among the server's keys. If that fails, the session's end does it.
func (m *Import) withdraw(ctx context.Context, lock backend.Lock) {
	ctx, cancel := context.WithTimeout(ctx, interruptGrace)
	defer cancel()
	isHeld := backend.TxnOp{Verb: backend.VerbCheckSession, Key: lock.Key(), Session: lock.Session()}
	if t, ok := m.Backend.(backend.Transactional); ok {
		_, _ = t.Txn(ctx, []backend.TxnOp{isHeld, {Verb: backend.VerbDelete, Key: lock.Key()}})
	}
	_ = lock.Unlock(ctx)
}

func (m *Import) readAnnouncements(ctx context.Context) (all announcements, _ error) {
	q := backend.ListQuery{Prefix: m.Prefix + hostkeys.MoveLocks, Values: true}
	_, err := walkPages(ctx, m.Backend, m.Timeout, q, func(it *backend.ListItem) error {
		var a announcement
		if it.Entry.Session == "" || json.Unmarshal(it.Entry.Value, &a) != nil {
			return nil
		}
		if a.Server != nil {
			all.servers, all.missing = append(all.servers, *a.Server), max(all.missing, a.Missing)
		}
		if a.Result != nil {
			all.result = a.Result
		}
		return nil
	})
	return all, err
}
