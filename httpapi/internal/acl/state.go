package acl

import (
	"encoding/json"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// state is the record that exists once the ring has tokens. Every change to a token, policy or role
// rewrites it, so its index reflects all changes. Version 0.7.0 writes only Since, and so clears the other fields.
type state struct {
	Since time.Time
	// Marked is set if every deleted record that others link to has a marker; see links.go.
	Marked bool `json:",omitempty"`
	// Pending is set if the pending records have taken effect; see staging.go.
	Pending bool `json:",omitempty"`
	// Journal lists the last changes, the oldest first.
	Journal []journalEntry `json:",omitempty"`
}

// decodeState never fails. What stands in for a lost or damaged state record has no fields, and then other records may be
// lost too, so only a marker proves a deletion.
func decodeState(value []byte) (s state) {
	if json.Unmarshal(value, &s) != nil || s.Since.IsZero() {
		return state{Marked: true}
	}
	return s
}

// unchanged returns the operation that fails if the ring has changed since a snapshot.
func (b *aclSnapshot) unchanged() backend.TxnOp {
	if b.version == 0 {
		return backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: stateRecord}
	}
	return backend.TxnOp{Verb: backend.VerbCheckIndex, Key: stateRecord, Index: b.version}
}
