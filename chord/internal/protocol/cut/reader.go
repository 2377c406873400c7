package cut

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Ring provides access to a ring whose members have opened their views.
type Ring interface {
	// Placement returns the placement at the instant.
	Placement() *ring.Placement
	// Pages sends requests to members concurrently. The result omits members that do not answer.
	Pages(ask map[ring.Node]*PageRequest) map[ring.Node]*PageReply
	// Changed returns the keys that the members have changed since shortly before the instant, or since the
	// previous call. It may omit keys, which are then decided when they are read.
	Changed(members []ring.Node) ([]string, error)
	// ReadCurrent reads the current values of keys concurrently. Only their lineages are used.
	ReadCurrent(keys []string) ([]register.Value, error)
	// TombstonesRetained reports whether the instant is so recent that no later tombstone can have been
	// collected.
	TombstonesRetained() bool
}

// ErrViewsLost means that too many members have lost their views.
var ErrViewsLost = errors.New("too many members have stopped or dropped their view of the instant; try again")

// Reader reads the contents of a ring at one instant.
type Reader struct {
	Ring
	members []ring.Node
	states  map[register.TxnID]register.State
	// live records which sessions were live.
	live    map[string]bool
	decided decisions

	// Stamp is the newest stamp among the keys that Each has visited, including deleted ones.
	Stamp uint64
	// SawInFlight is set if the reading has found an operation that was in flight at the instant. Other
	// readers may have seen it take effect earlier or later. If SawInFlight is false, the result is exactly
	// what they saw at the instant.
	SawInFlight bool
}

// Item is one key of the cut.
type Item struct {
	Key string
	// Value is the value that hosts saw. It includes the data if that was requested.
	Value register.Value
	// Size is the length of the data.
	Size int
	// Ephemeral means that the key is deleted when the session that holds it ends.
	Ephemeral bool
}

func newReader(r Ring, members []ring.Node) *Reader {
	return &Reader{Ring: r, members: groupByZone(r.Placement().Configuration(), members), states: map[register.TxnID]register.State{}, live: map[string]bool{}}
}

// Begin starts reading the views of the members that PauseAll returned, preferring those listed first and
// their zones. It must be called right after the instant. After ErrUndecided or ErrViewsLost, retry
// with a new instant.
func Begin(r Ring, members []ring.Node) (*Reader, error) {
	x := newReader(r, members)
	if holds(ruleRecent) {
		if err := x.decideRecent(); err != nil {
			return nil, err
		}
	}
	err := x.eachCell(register.TxnPrefix, true, func(key string, c *cell) error {
		id, ok := register.ParseTxnKey(key)
		if !ok || !c.Value.Live {
			return nil
		}
		st, err := register.StatusOf(&c.Value)
		x.states[id] = st.State
		return err
	})
	if err != nil {
		return nil, err
	}
	return x, x.eachCell(register.SessionPrefix, true, func(key string, c *cell) error {
		id, ok := register.ParseSessionKey(key)
		if !ok || !c.Value.Live {
			return nil
		}
		s, err := register.SessionOf(&c.Value)
		x.live[id] = s.State == register.SessionLive
		return err
	})
}

// Each calls take for each key under prefix, in order. The item is valid only until take returns, but its
// data stays valid.
func (x *Reader) Each(prefix string, values bool, take func(*Item) error) error {
	var it Item
	return x.eachCell(prefix, values, func(key string, c *cell) error {
		it.Key, it.Value, it.Size = key, c.Value, c.size
		v := &it.Value
		if in := v.Intent; in != nil {
			if x.states[in.Txn] != register.Committed || !holds(ruleStatuses) {
				*v, x.SawInFlight = v.Old(), true
			} else if *v = v.Applied(); !in.Guard {
				it.Size = c.intentSize
			}
		}
		if x.Stamp = max(x.Stamp, v.Stamp()); !v.Live {
			return nil
		}
		held := x.live[v.Holder()]
		if v.Holder() != "" && !held {
			if x.SawInFlight = true; v.Delete {
				return nil // the key is effectively deleted
			}
			v.Holding = register.Holding{Holders: v.Holders}
		}
		it.Ephemeral = held && v.Delete
		return take(&it)
	})
}
