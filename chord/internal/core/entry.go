package core

import (
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// ToEntry converts a register's value to the entry that hosts see. It returns nil if the key does not
// exist.
func ToEntry(key string, v *register.Value) *backend.Entry {
	if !v.Live {
		return nil
	}
	e := &backend.Entry{
		Key: key, Value: v.Data, Flags: v.Flags, Session: v.Holder(),
		CreateIndex: v.Create, ModifyIndex: v.Index(), LockIndex: v.Holders, LockToken: v.Token, ExpiresAfter: v.Expires,
	}
	if e.Value == nil {
		e.Value = []byte{}
	}
	return e
}

// ToEntryCopy is like ToEntry, but copies the data. A value from a shard may share its data with a pending
// disk write, a message to another owner, or another caller.
func ToEntryCopy(key string, v *register.Value) *backend.Entry {
	e := ToEntry(key, v)
	if e != nil {
		e.Value = append([]byte{}, e.Value...)
	}
	return e
}
