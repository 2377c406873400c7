package raftkv

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// command is a log entry: a set of writes that are applied atomically.
type command struct{ Writes []write }

type write struct {
	Key   string
	Value []byte
	// If makes the write conditional on the key having version Index.
	If    bool
	Index uint64
}

// entry is a key's value and version.
type entry struct {
	Value []byte
	Index uint64 // index of the log entry that wrote it
}

// state is the replicated state machine. Its tree is immutable, so reads and snapshots need no lock.
type state struct{ tree atomic.Pointer[iradix.Tree] }

func newState() *state {
	s := &state{}
	s.tree.Store(iradix.New())
	return s
}

func (s *state) get(key string) (entry, bool) {
	e, ok := s.tree.Load().Get([]byte(key))
	if !ok {
		return entry{}, false
	}
	return e.(entry), true
}

// names returns the keys under a prefix, sorted.
func (s *state) names(prefix string) []string {
	names := []string{}
	s.tree.Load().Root().WalkPrefix([]byte(prefix), func(key []byte, _ any) bool {
		names = append(names, string(key))
		return false
	})
	return names
}

// Apply implements raft.FSM. It returns whether all conditions held, or an error.
func (s *state) Apply(log *raft.Log) any {
	var c command
	if err := decode(log.Data, &c); err != nil {
		return fmt.Errorf("log entry %d: %w", log.Index, err)
	}
	for _, w := range c.Writes {
		if there, _ := s.get(w.Key); w.If && there.Index != w.Index {
			return false
		}
	}
	txn := s.tree.Load().Txn()
	for _, w := range c.Writes {
		txn.Insert([]byte(w.Key), entry{w.Value, log.Index})
	}
	s.tree.Store(txn.Commit())
	return true
}

// snapshotEntry is one key in a snapshot.
type snapshotEntry struct {
	Key   string
	Value []byte
	Index uint64
}

// Snapshot implements raft.FSM.
func (s *state) Snapshot() (raft.FSMSnapshot, error) { return snapshot{s.tree.Load()}, nil }

type snapshot struct{ tree *iradix.Tree }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	encoder := codec.NewEncoder(sink, &codec.MsgpackHandle{})
	var err error
	s.tree.Root().Walk(func(key []byte, e any) bool {
		err = encoder.Encode(snapshotEntry{string(key), e.(entry).Value, e.(entry).Index})
		return err != nil
	})
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}

// Restore implements raft.FSM.
func (s *state) Restore(from io.ReadCloser) error {
	txn := iradix.New().Txn()
	for decoder := codec.NewDecoder(from, &codec.MsgpackHandle{}); ; {
		var e snapshotEntry
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return errors.Join(fmt.Errorf("read a snapshot: %w", err), from.Close())
		}
		txn.Insert([]byte(e.Key), entry{e.Value, e.Index})
	}
	s.tree.Store(txn.Commit())
	return from.Close()
}

func encode(c command) (data []byte, err error) {
	err = codec.NewEncoderBytes(&data, &codec.MsgpackHandle{}).Encode(c)
	return data, err
}

func decode(data []byte, c *command) error {
	return codec.NewDecoderBytes(data, &codec.MsgpackHandle{}).Decode(c)
}
