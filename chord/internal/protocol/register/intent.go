package register

import (
	"cmp"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TxnID identifies one attempt of a transaction. It is never reused.
type TxnID struct {
	// Start is a unique ballot that records when and where the transaction began. All attempts share it, so
	// a retried transaction keeps its age.
	Start Ballot
	// Attempt counts the attempts before this one.
	Attempt uint32
}

// IsZero reports whether id is the zero ID.
func (id TxnID) IsZero() bool { return id == TxnID{} }

// Compare orders transactions by age, oldest first.
func (id TxnID) Compare(other TxnID) int {
	return cmp.Or(id.Start.Compare(other.Start), cmp.Compare(id.Attempt, other.Attempt))
}

// Older reports whether id is older than other, and so wins a conflict with it.
func (id TxnID) Older(other TxnID) bool { return id.Compare(other) < 0 }

// TxnPrefix is the key prefix of status registers. Keys that begin with a zero byte are not available to
// hosts.
const TxnPrefix = "\x00txn/"

// Key returns the key of the transaction's status.
func (id TxnID) Key() string {
	b := append(make([]byte, 0, 64), TxnPrefix...)
	b = append(appendHex(b, id.Start.Time, 14), '-')
	b = append(appendHex(b, uint64(id.Start.Node), 16), '-')
	return string(appendHex(b, uint64(id.Attempt), 1))
}

// appendHex appends v in hexadecimal, padded with zeros to the given number of digits.
func appendHex(b []byte, v uint64, digits int) []byte {
	for n := max(digits, (bits.Len64(v)+3)/4); n > 0; n-- {
		b = append(b, "0123456789abcdef"[v>>(4*(n-1))&15])
	}
	return b
}

func (id TxnID) String() string { return strings.TrimPrefix(id.Key(), TxnPrefix) }

// ParseTxnKey is the inverse of Key. It returns false if key is not the key of a status.
func ParseTxnKey(key string) (TxnID, bool) {
	rest, ok := strings.CutPrefix(key, TxnPrefix)
	if !ok {
		return TxnID{}, false
	}
	parts := strings.Split(rest, "-")
	if len(parts) != 3 {
		return TxnID{}, false
	}
	at, err1 := strconv.ParseUint(parts[0], 16, 64)
	node, err2 := strconv.ParseUint(parts[1], 16, 64)
	attempt, err3 := strconv.ParseUint(parts[2], 16, 32)
	id := TxnID{Start: Ballot{Time: at, Node: ring.Node(node)}, Attempt: uint32(attempt)}
	return id, err1 == nil && err2 == nil && err3 == nil && at <= MaxTime && id.Key() == key
}

// PartKey returns the key of the nth part register. Part registers list the keys of the transaction's
// intents if there are too many for its status.
func (id TxnID) PartKey(n int) string { return fmt.Sprintf("%s/%x", id.Key(), n) }

// ParseTxnPart returns the transaction that a key from PartKey belongs to.
func ParseTxnPart(key string) (TxnID, bool) {
	status, part, ok := strings.Cut(strings.TrimPrefix(key, TxnPrefix), "/")
	if !ok || !strings.HasPrefix(key, TxnPrefix) {
		return TxnID{}, false
	}
	id, isStatus := ParseTxnKey(TxnPrefix + status)
	n, err := strconv.ParseUint(part, 16, 31)
	return id, isStatus && err == nil && id.PartKey(int(n)) == key
}

// Ended identifies a finished transaction. Committed is false if the transaction was aborted or its status
// is gone.
type Ended struct {
	Txn       TxnID
	Committed bool
}

// Holding is the lock state of a key.
type Holding struct {
	// Session is the session that holds the key, or empty. The session may have ended since; see SessionOf.
	Session string
	// Over means that Session has ended and no longer holds the key. The key, or its tombstone, still names
	// the session so that its lock delay can be enforced.
	Over bool
	// Delete means that the key is deleted rather than released when Session ends.
	Delete bool
	// Holders counts the holders that the key has had since it was created.
	Holders uint64
	// Token is the timestamp of the change by which Session acquired the key, or 0 if there is no holder.
	Token uint64
}

// Holder returns the session that holds the key, or "". It does not check whether the session is still
// live.
func (h *Holding) Holder() string {
	if h.Over {
		return ""
	}
	return h.Session
}

// Content is the state that a change stores at a key.
type Content struct {
	// Live is false for a deletion, in which case the other fields are zero.
	Live  bool
	Data  []byte
	Flags uint64
	Holding
	// Expires is the key's lifetime, measured from its last change. 0 means that it never expires.
	Expires time.Duration
}

// Intent is a change that takes effect when its transaction commits.
type Intent struct {
	Txn TxnID
	// New is the content after the commit. Its Token is 0 if the intent acquires the lock.
	New Content
	// Guard means that the intent changes nothing and only keeps other writers off the key. New is then
	// zero.
	Guard bool
	// Fresh means that the key is recreated, because the transaction deleted it first.
	Fresh bool
	// Stamp is the timestamp at which the intent was placed. It becomes the modify index, no matter which
	// node applies the intent or when. A coordinator therefore knows the indexes of its changes at the
	// commit point, and a reader knows the index of a committed intent. No other visible change can come
	// between placing and applying, so a key's index still only grows.
	Stamp uint64
}

// MaxCellData limits the combined data of a value and its intent, so that both fit in one frame. Placing a
// larger intent fails with Oversized.
const MaxCellData = 16 << 20

// put returns the value after writing c over v with the stamp at. If fresh is set, it resets the creation
// timestamp.
func (v Value) put(c Content, fresh bool, at uint64, lineage []Past) Value {
	if !c.Live {
		return Value{Holding: v.formerHolder(), Lineage: lineage}
	}
	next := Value{Live: true, Data: c.Data, Flags: c.Flags, Holding: c.Holding, Expires: c.Expires, Create: at, Lineage: lineage}
	if v.Live && !fresh {
		next.Create = v.Create
	}
	if c.Session != "" && !c.Over && c.Token == 0 {
		next.Token = at
	}
	return next
}

// Old returns the value without its intent.
func (v Value) Old() Value {
	v.Intent = nil
	return v
}

// Applied returns the value with its intent, if any, applied.
func (v Value) Applied() Value {
	in := v.Intent
	if in == nil || in.Guard || !in.New.Live && !v.Live { // deleting a missing key changes nothing
		return v.Old()
	}
	next := v.put(in.New, in.Fresh, in.Stamp, v.Lineage)
	next.Hidden, next.Shown = true, in.Stamp
	return next
}

// resolve returns v with the intent of the finished transaction resolved, and reports whether v had such an
// intent.
func (v Value) resolve(over Ended) (Value, bool) {
	switch {
	case v.Intent == nil || v.Intent.Txn != over.Txn:
		return v, false
	case over.Committed:
		return v.Applied(), true
	}
	return v.Old(), true
}

// hide records w as the newest write of v, and marks it as invisible to hosts.
func (v Value) hide(w Past) Value {
	v.Hidden, v.Shown = true, v.Stamp()
	v.Lineage = v.extend(w)
	return v
}
