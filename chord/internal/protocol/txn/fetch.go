package txn

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Fetcher is an optional interface of a Voter that may not own every key.
type Fetcher interface {
	// Owns reports whether this member owns a key. The answer may change at any time.
	Owns(key string) bool
	// Fetch returns the cell of a key: that of the nearest owner if stale is set, and otherwise that of a quorum.
	// It returns nil if the owners had to agree on a cell first, which a stale call never does.
	Fetch(key string, stale bool) (*register.Cell, error)
}

// fetchingVoter is the Voter of one transaction. It gets the cells that this member lacks from their owners.
type fetchingVoter struct {
	Voter
	fetcher Fetcher // nil if the member owns every key
	r       Registers
	cells   map[string]*register.Cell
	// lost is set once a vote has failed. The nearest owner may be behind, so a quorum is asked from then on.
	lost bool
}

// lacks reports whether the cell of a key has to be fetched.
func (v *fetchingVoter) lacks(key string) bool {
	return v.fetcher != nil && v.cells[key] == nil && !v.fetcher.Owns(key)
}

// fetch fetches the cells of keys, all at once.
func (v *fetchingVoter) fetch(keys ...string) error {
	if len(keys) == 0 {
		return nil
	}
	cells := make([]*register.Cell, len(keys))
	err := v.r.Each(len(keys), func(i int) (err error) {
		if cells[i], err = v.fetcher.Fetch(keys[i], !v.lost); err == nil && cells[i] == nil {
			cells[i], err = v.fetcher.Fetch(keys[i], true)
		}
		return err
	})
	if v.cells == nil {
		v.cells = make(map[string]*register.Cell, len(keys))
	}
	for i, key := range keys {
		v.cells[key] = cells[i]
	}
	return err
}

// prefetch fetches what ops will peek at or write, in one round trip. It returns false if that fails, or is too
// much for a vote.
func (v *fetchingVoter) prefetch(ops []Op) bool {
	var keys []string
	add := func(key string) {
		if len(keys) <= register.MaxBatchKeys && v.lacks(key) && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	for i := range ops {
		if add(ops[i].Key); ops[i].Verb == Lock {
			add(register.SessionKey(ops[i].Session))
		}
		if ops[i].Unraised {
			add(ops[i].Fence.Key)
		}
	}
	return len(keys) <= register.MaxBatchKeys && v.fetch(keys...) == nil
}

// Peek implements Voter.
func (v *fetchingVoter) Peek(key string) (register.Value, error) {
	if v.lacks(key) {
		if err := v.fetch(key); err != nil {
			return register.Value{}, err
		}
	}
	if cell := v.cells[key]; cell != nil {
		return cell.Value, nil
	}
	return v.Voter.Peek(key)
}

// Vote implements Voter.
func (v *fetchingVoter) Vote(b *register.Batch) ([]register.Value, register.Outcome, error) {
	var keys []string
	for i := range b.Accesses {
		if key := b.Accesses[i].Key; v.lacks(key) {
			keys = append(keys, key)
		}
	}
	if len(keys) > 0 && (!b.Valid() || v.fetch(keys...) != nil) {
		return nil, register.NoQuorum, nil
	}
	for i := range b.Accesses {
		b.Accesses[i].Cell = v.cells[b.Accesses[i].Key]
	}
	v.cells, v.lost = nil, true // only a transaction that loses the vote continues
	return v.Voter.Vote(b)
}
