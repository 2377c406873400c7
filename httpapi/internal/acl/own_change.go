package acl

import (
	"bytes"
	"maps"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxOwnOps is the size of a change to one record, with the expired tokens that it deletes. Larger changes are restores.
const maxOwnOps = 1 + maxSwept

// An ownChange is the last change that this agent has sent. If the ring's state record is the one that it wrote, nothing else
// has changed, and the agent need not list all records. Other agents list them at most once for each refresh.
type ownChange struct {
	// base is the snapshot on whose version the change depends.
	base  *timedSnapshot
	state []byte
	ops   []backend.TxnOp
}

// applyOwnChange returns the snapshot that corresponds to a state record if this agent's last change has written that record,
// and otherwise nil.
func (res *Resolver) applyOwnChange(state *backend.Entry, epoch uint64) *aclSnapshot {
	c := res.ownChange.Load()
	if c == nil || !c.base.enabled || c.base.epoch != epoch || len(c.ops) > maxOwnOps || !bytes.Equal(state.Value, c.state) {
		return nil
	}
	b := c.base.clone()
	b.version = state.ModifyIndex
	for _, op := range c.ops {
		b.remove(op.Key)
		if op.Verb == backend.VerbDelete {
			continue
		}
		e, err := res.read(op.Key, false, readTimeout) // Only the ring knows the indexes.
		if err != nil || e == nil || !bytes.Equal(e.Value, op.Value) || b.decodeAndAdd(op.Key, e) != nil {
			return nil
		}
	}
	return b
}

// clone returns a snapshot that shares the records of b, but not its maps.
func (b *aclSnapshot) clone() *aclSnapshot {
	c := *b
	c.tokens, c.policies, c.roles = maps.Clone(b.tokens), maps.Clone(b.policies), maps.Clone(b.roles)
	return &c
}

// remove removes the record with the given name.
func (b *aclSnapshot) remove(name string) {
	if hash, ok := strings.CutPrefix(name, tokenRecord); ok {
		delete(b.tokens, hash)
	} else if id, ok := strings.CutPrefix(name, policyRecord); ok {
		delete(b.policies, id)
	} else if id, ok := strings.CutPrefix(name, roleRecord); ok {
		delete(b.roles, id)
	}
}
