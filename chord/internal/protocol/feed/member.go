package feed

import (
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Member provides access to one member's store, for the duration of one request.
//
// The log has an entry for every cell that the member stores, in the same durable write. Whatever Ballots or
// Cells returns is durable, and its entry can be read.
type Member interface {
	// RequireEpoch fails unless the member is in the epoch, owns keys and takes part in quorums.
	RequireEpoch(epoch uint64) error
	// AwaitVotes waits until the log shows the outcome of the open votes that write keys under prefix.
	AwaitVotes(epoch uint64, prefix string) error
	// LogEnd returns the position after the last durable entry.
	LogEnd() Position
	// LogOrigin returns the beginning of the log if the log still has an entry for every cell that the member
	// has ever stored. Otherwise it returns zero.
	LogOrigin() Position
	// ReadLog returns up to limit entries after a position whose keys match, and the position that it reached.
	// more is false if that was the end of the log at some instant during the call. ReadLog returns
	// ErrPositionLost if the log was trimmed beyond the position, or has never contained it.
	ReadLog(after Position, match func(key string) bool, limit int) (entries []Entry, next Position, more bool, err error)
	// Ballots returns the accepted ballot of each key, or zero if there is no cell.
	Ballots(keys []string) ([]register.Ballot, error)
	// Cells calls visit for the cells in scope with keys above after, in order, until it returns false. txn is
	// the transaction of the cell's intent, or zero. visit does not retain key.
	Cells(scope Scope, after string, visit func(key []byte, accepted register.Ballot, txn register.TxnID) bool) error
	// Configurations returns up to limit stored configurations after an epoch, oldest first.
	Configurations(after uint64, limit int) ([]*ring.Configuration, error)
}

// ErrPositionLost is the error of Member.ReadLog for a position that the log does not contain.
var ErrPositionLost = errors.New("the log does not contain the position")

const (
	// maxProbes limits LogRequest.Keys.
	maxProbes = backend.MaxChangedKeys
	// maxCells and maxCellBytes limit the cells of one page, and the size of their keys.
	maxCells     = 8192
	maxCellBytes = 2 << 20
	// maxHistory and maxHistoryBytes limit LogReply.History. A cursor that needs more is too old.
	maxHistory      = 256
	maxHistoryBytes = 4 << 20
)

// afterVotes returns a function that calls read once the open votes in scope have closed.
func afterVotes[Reply any](m Member, epoch uint64, scope Scope, read func() (*Reply, error)) func() (*Reply, error) {
	return func() (*Reply, error) {
		if holds(ruleAwaitVotes) {
			if err := m.AwaitVotes(epoch, scope.Prefix); err != nil && holds(ruleEpoch) {
				return nil, err
			}
		}
		return read()
	}
}

// answer calls read, and returns its reply only if the member was in the epoch throughout.
func answer[Reply any](m Member, epoch uint64, read func() (*Reply, error)) (*Reply, error) {
	if err := m.RequireEpoch(epoch); err != nil && holds(ruleEpoch) {
		return nil, err
	}
	reply, err := read()
	if err != nil {
		return nil, err
	}
	if err := m.RequireEpoch(epoch); err != nil && holds(ruleEpoch) {
		return nil, err
	}
	return reply, nil
}

// AnswerLog answers a LogRequest.
func AnswerLog(m Member, q *LogRequest) (*LogReply, error) {
	if len(q.Keys) > maxProbes {
		return nil, fmt.Errorf("the request asks for %d ballots; the limit is %d", len(q.Keys), maxProbes)
	}
	read := func() (reply *LogReply, err error) {
		reply = &LogReply{}
		if reply.History, err = history(m, q.Since, q.Epoch); err != nil {
			return nil, err
		}
		if len(q.Keys) > 0 {
			if reply.Ballots, err = m.Ballots(q.Keys); err != nil {
				return nil, err
			}
		}
		return reply, readLog(m, q, reply)
	}
	return answer(m, q.Epoch, func() (*LogReply, error) {
		// Only a reply that reaches the end of the log has to include the open votes. A reader that waited for them
		// on every page could never catch up with a stream of large transactions.
		if q.After.Log != 0 && m.LogEnd().Number > q.After.Number+uint64(max(q.Limit, 1)) {
			if reply, err := read(); err != nil || reply.More {
				return reply, err
			}
		}
		return afterVotes(m, q.Epoch, q.Scope, read)()
	})
}

// readLog fills in the part of a reply that comes from the log.
func readLog(m Member, q *LogRequest, reply *LogReply) (err error) {
	after := q.After
	reply.Origin = m.LogOrigin()
	if after.Log != 0 {
		if !holds(ruleLogIdentity) {
			after.Log = m.LogEnd().Log
		}
		reply.Entries, reply.Next, reply.More, err = m.ReadLog(after, q.Scope.Contains, min(max(q.Limit, 1), backend.MaxChangedKeys))
		if !errors.Is(err, ErrPositionLost) {
			return err
		}
	}
	reply.Next = m.LogEnd()
	reply.Lost = holds(ruleTrimmed) || after.Log == 0
	return nil
}

// history returns the encoded configurations from the epoch since up to, but not including, the epoch until.
// It returns none if one is missing, or if they exceed the limits.
func history(m Member, since, until uint64) (encoded [][]byte, err error) {
	if since == 0 || since >= until || until-since > maxHistory {
		return nil, nil
	}
	n := int(until - since)
	confs, err := m.Configurations(since-1, n)
	if err != nil || len(confs) != n || confs[n-1].Epoch != until-1 {
		return nil, err
	}
	size := 0
	for _, conf := range confs {
		b := conf.Encode()
		if size += len(b); size > maxHistoryBytes {
			return nil, nil
		}
		encoded = append(encoded, b)
	}
	return encoded, nil
}

// AnswerCells answers a CellsRequest.
func AnswerCells(m Member, q *CellsRequest) (*CellsReply, error) {
	return answer(m, q.Epoch, afterVotes(m, q.Epoch, q.Scope, func() (*CellsReply, error) {
		reply := &CellsReply{}
		sum := listing.NewChecksummer()
		txns := map[register.TxnID]bool{}
		limit, cells, size := min(max(q.Limit, 1), maxCells), 0, 0
		var last []byte
		err := m.Cells(q.Scope, q.After, func(key []byte, accepted register.Ballot, txn register.TxnID) bool {
			if reply.More = cells == limit || size >= maxCellBytes; reply.More {
				return false
			}
			cells, size, last = cells+1, size+len(key), append(last[:0], key...)
			if !q.Sum {
				reply.Cells = append(reply.Cells, NewEntry(Position{}, string(key), accepted, txn))
				return true
			}
			sum.Add(key, accepted)
			if !txn.IsZero() && !txns[txn] {
				txns[txn], reply.Txns = true, append(reply.Txns, txn)
			}
			return true
		})
		if reply.Last = string(last); q.Sum {
			reply.Sum = sum.Sum(reply.More)
		}
		return reply, err
	}))
}

// NewEntry returns an entry. txn is zero if the cell has no intent.
func NewEntry(at Position, key string, ballot register.Ballot, txn register.TxnID) Entry {
	e := Entry{At: at, Key: key, Ballot: ballot}
	if !txn.IsZero() {
		e.Txn = new(register.TxnID)
		*e.Txn = txn
	}
	return e
}
