package costsim

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// This file defines the operations that TestCosts counts.

// The names of the operations.
const (
	opGet        = "get"
	opPutNew     = "put of a new key"
	opPutAgain   = "put of a key that the node just wrote"
	opPutOld     = "put of a key that another member wrote"
	opPutRival   = "put of a key that another member just wrote"
	opPutFenced  = "put with a fence"
	opCAS        = "cas"
	opDelete     = "delete"
	opList       = "first listing of a prefix"
	opListAgain  = "repeated listing"
	opCursor     = "first cursor of the change feed"
	opChanges    = "changes since a cursor"
	opPutChecked = "put that checks a lock"
	opTxn2       = "transaction of 2 keys"
	opTxn16      = "transaction of 16 keys"
	opTxnCAS     = "transaction of 2 keys with conditions"
	opCommit     = "commit after reading and writing 2 keys"
	opCommitRead = "commit after only reading 2 keys"
	opGetBlocked = "get behind a dead coordinator's vote"
)

// operation is a row of the table.
type operation struct {
	name string
	// prepare sets up the ring, and returns the part that is counted.
	prepare func(s *sample) func(c Caller) error
	// crashes means that the operation stops a member, so that it needs a new, complete ring.
	crashes bool
}

var operations = []operation{
	{name: opGet, prepare: func(s *sample) func(Caller) error {
		s.create(s.key)
		return func(c Caller) error { return get(c, s.key) }
	}},
	{name: opPutNew, prepare: func(s *sample) func(Caller) error { return s.change(put) }},
	{name: opPutAgain, prepare: func(s *sample) func(Caller) error {
		s.run(s.caller, s.change(put))
		return s.change(put)
	}},
	{name: opPutOld, prepare: func(s *sample) func(Caller) error {
		s.create(s.key)
		return s.change(put)
	}},
	{name: opPutRival, prepare: func(s *sample) func(Caller) error {
		s.run(s.other, s.change(put))
		return s.change(put)
	}},
	{name: opPutFenced, prepare: func(s *sample) func(Caller) error {
		fenced := put
		fenced.Fences = []register.Fence{fence}
		s.run(s.caller, s.change(fenced))
		s.Idle(rest)
		return s.change(fenced)
	}},
	{name: opCAS, prepare: func(s *sample) func(Caller) error {
		cas := put
		cas.If, cas.Index = true, s.create(s.key)[0]
		return s.change(cas)
	}},
	{name: opDelete, prepare: func(s *sample) func(Caller) error {
		s.create(s.key)
		return s.change(register.Change{Kind: register.Delete})
	}},
	{name: opList, prepare: (*sample).lister},
	{name: opListAgain, prepare: func(s *sample) func(Caller) error {
		list := s.lister()
		s.run(s.caller, list)
		return list
	}},
	{name: opCursor, prepare: func(s *sample) func(Caller) error {
		s.create(s.keys(3)...)
		return s.follower()
	}},
	{name: opChanges, prepare: func(s *sample) func(Caller) error {
		follow := s.follower(s.keys(3)...)
		s.run(s.caller, follow)
		s.create(s.keys(3)...)
		return follow
	}},
	{name: opPutChecked, prepare: func(s *sample) func(Caller) error {
		lock := s.key + "/lock"
		s.run(s.caller, func(c Caller) error { return acquire(c, lock) })
		s.Idle(rest)
		return func(c Caller) error { return checkedPut(c, lock, s.key) }
	}},
	{name: opTxn2, prepare: func(s *sample) func(Caller) error {
		return func(c Caller) error { return setAll(c, s.keys(2)) }
	}},
	{name: opTxn16, prepare: func(s *sample) func(Caller) error {
		return func(c Caller) error { return setAll(c, s.keys(16)) }
	}},
	{name: opTxnCAS, prepare: func(s *sample) func(Caller) error {
		var ops []txn.Op
		keys := s.keys(2)
		for i, index := range s.create(keys...) {
			ops = append(ops, txn.Op{Verb: txn.CAS, Key: keys[i], Data: put.Data, Index: index})
		}
		return func(c Caller) error { return runTxn(c, ops...) }
	}},
	{name: opCommit, prepare: func(s *sample) func(Caller) error { return s.interactive(false) }},
	{name: opCommitRead, prepare: func(s *sample) func(Caller) error { return s.interactive(true) }},
	{name: opGetBlocked, crashes: true, prepare: (*sample).abandonVote},
}

// fence is in force in the rings of TestCosts.
var fence = register.Fence{Key: "lock", Token: 9}

// rest is how long a key stays unchanged before it counts as uncontended.
const rest = 2 * time.Second

// sample is one execution of an operation.
type sample struct {
	*Ring
	t *testing.T
	// caller is the node at which the operation runs, and other is a live member that is not the caller.
	caller, other int
	// key has not been used, and neither have the keys that start with it.
	key string
}

// run runs body at a node until the ring is idle again.
func (s *sample) run(node int, body func(c Caller) error) {
	var err error
	s.Go(node, func(c Caller) { err = body(c) })
	s.Run()
	require.NoError(s.t, err)
}

// keys returns s.key and n-1 further keys.
func (s *sample) keys(n int) []string {
	keys := []string{s.key}
	for i := 1; i < n; i++ {
		keys = append(keys, s.key+"/"+strconv.Itoa(i))
	}
	return keys
}

// create writes keys at the other member, lets them rest, and returns their modify indexes.
func (s *sample) create(keys ...string) (indexes []uint64) {
	ops := make([]*Op, len(keys))
	for i, key := range keys {
		ops[i] = s.Change(0, s.other, key, put)
	}
	s.Idle(rest)
	for _, op := range ops {
		require.Equal(s.t, register.Done, op.Result.Outcome)
		indexes = append(indexes, op.Result.Index)
	}
	return indexes
}

func (s *sample) change(change register.Change) func(Caller) error {
	return func(c Caller) error { return write(c, s.key, change) }
}

// lister creates a few keys, and returns a function that lists them. Its calls share a cache.
func (s *sample) lister() func(Caller) error {
	keys := s.keys(3)
	s.create(keys...)
	var cache *listing.Cache
	return func(c Caller) error {
		res, next, err := c.List(s.key, cache)
		if cache = next; err == nil && !slices.Equal(keys, res.Names()) {
			err = fmt.Errorf("listed %q, want %q", res.Names(), keys)
		}
		return err
	}
}

// follower returns a function that calls the change feed. Its first call gets a cursor, and its second must report
// the given keys.
func (s *sample) follower(changed ...string) func(Caller) error {
	var cursor *feed.Cursor
	return func(c Caller) error {
		res, err := c.Changes(s.key, cursor)
		if err != nil {
			return err
		}
		if cursor != nil && (res.More || !slices.Equal(changed, res.Keys)) {
			return fmt.Errorf("reported %q (more: %t), want %q", res.Keys, res.More, changed)
		}
		cursor = res.Cursor
		return nil
	}
}

// interactive runs a transaction up to its commit, which it returns. It reads two keys. Unless it is
// read-only, it also writes them with a fence, as OpenBao does.
func (s *sample) interactive(readOnly bool) func(Caller) error {
	keys := s.keys(2)
	s.create(keys...)
	var tx *txn.Tx
	s.run(s.caller, func(c Caller) (err error) {
		tx, err = c.Txns().Begin(c, readOnly)
		for i := 0; err == nil && i < len(keys); i++ {
			if _, err = tx.Get(c, keys[i]); err == nil && !readOnly {
				err = tx.Fenced(fence, func() error { return tx.Put(c, keys[i], put.Data, 0, 0) })
			}
		}
		return err
	})
	return func(c Caller) error {
		if ops := tx.Equivalent(c); ops != nil && c.forwards() {
			return c.RunSmall(ops)
		}
		_, err := tx.Commit(c)
		return err
	}
}

// abandonVote freezes the other member as soon as the rest have voted for its transaction, and returns a get
// of a key that the transaction writes.
func (s *sample) abandonVote() func(Caller) error {
	s.Go(s.other, func(c Caller) { _ = setAll(c, s.keys(2)) })
	for limit := s.Now + rest; slices.ContainsFunc(s.members, func(m *node) bool { return m.voter.member.Open() == 0 }); {
		require.True(s.t, s.Step(limit), "the transaction did not start a vote")
	}
	s.Freeze(s.other)
	return func(c Caller) error { return get(c, s.key) }
}

// get reads a key that must exist.
func get(c Caller, key string) error {
	v, err := c.Txns().Read(c, key)
	if err == nil && !v.Live {
		err = fmt.Errorf("%s does not exist", key)
	}
	return err
}

// write makes a change that must succeed.
func write(c Caller, key string, change register.Change) error {
	res, err := c.Txns().Change(c, key, change)
	if err == nil && res.Outcome != register.Done {
		err = fmt.Errorf("the change of %s ended as %v", key, res.Outcome)
	}
	return err
}

func runTxn(c Caller, ops ...txn.Op) error {
	return c.RunSmall(ops)
}

// setAll writes keys in one transaction.
func setAll(c Caller, keys []string) error {
	ops := make([]txn.Op, len(keys))
	for i, key := range keys {
		ops[i] = txn.Op{Verb: txn.Set, Key: key, Data: put.Data}
	}
	return runTxn(c, ops...)
}

// acquire creates a session that is named after a lock, and acquires the lock with it.
func acquire(c Caller, lock string) error {
	if _, err := session.Create(c, lock, register.Session{TTL: 15 * time.Second}); err != nil {
		return err
	}
	return runTxn(c, txn.Op{Verb: txn.Lock, Key: lock, Session: lock})
}

// checkedPut writes a key as Vault does: in a transaction that checks that its session holds its lock.
func checkedPut(c Caller, lock, key string) error {
	return runTxn(c, txn.Op{Verb: txn.CheckSession, Key: lock, Session: lock}, txn.Op{Verb: txn.Set, Key: key, Data: put.Data})
}
