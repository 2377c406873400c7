package feed

import (
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file defines the wire format of the requests to members and of their replies.

// Scope selects the keys that a cursor follows.
type Scope struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	// Prefix selects the keys that begin with it. The empty prefix omits internal keys, whose first byte is 0.
	Prefix string
	// Exact selects only the key that equals Prefix.
	Exact bool
}

// Contains reports whether the scope selects key.
func (s Scope) Contains(key string) bool {
	switch {
	case s.Exact:
		return key == s.Prefix
	case s.Prefix == "":
		return key != "" && key[0] != 0
	}
	return strings.HasPrefix(key, s.Prefix)
}

// Position is the place just after an entry of a member's log. The zero value means none.
type Position struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	// Log identifies the part of the log. It is never 0, and only the member interprets it.
	Log uint64
	// Number orders the positions of one member. It rises by 1 with each entry, and may jump between parts.
	Number uint64
}

// Entry describes a cell that a member has accepted.
type Entry struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	// At is the position just after the entry. It is zero in a CellsReply.
	At     Position
	Key    string
	Ballot register.Ballot
	// Txn is the transaction of the cell's intent, or nil.
	Txn *register.TxnID
}

// before returns the position just before the entry.
func (e *Entry) before() Position { return Position{Log: e.At.Log, Number: e.At.Number - 1} }

// LogRequest asks for the entries after a position.
type LogRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	Scope Scope
	// After is zero if the caller has no position. The reply is then Lost.
	After Position
	// Limit is the maximum number of entries.
	Limit int
	// Keys requests the ballots of these cells, which the member reads before its log.
	Keys []string
	// Since, if not 0, requests the configurations from that epoch up to, but not including, Epoch.
	Since uint64
}

// LogReply is a page of a member's log.
type LogReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Entries []Entry
	// Next is the position that the page reached, and More means that it is not the end of the log.
	Next Position
	More bool
	// Lost means that the log does not contain the requested position. Next is then the end of the log.
	Lost bool
	// Origin is the result of Member.LogOrigin.
	Origin Position
	// Ballots corresponds to LogRequest.Keys. A zero ballot means that the member has no cell.
	Ballots []register.Ballot
	// History holds the requested configurations, encoded. It is empty unless the member has all of them.
	History [][]byte
}

// CellsRequest asks for a page of the cells that a member holds, for its admission.
type CellsRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	Scope Scope
	// After is the exclusive lower bound of the keys.
	After string
	Limit int
	// Sum requests a checksum of the page instead of its cells.
	Sum bool
}

// CellsReply is a page of cells, including tombstones, or its checksum.
type CellsReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Cells []Entry
	// Sum is the checksum of the keys, the ballots and More. Txns comes with it, and lists the transactions that
	// have intents in the page.
	Sum  []byte
	Txns []register.TxnID
	// More means that there are cells after Last, the last key of the page.
	More bool
	Last string
}
