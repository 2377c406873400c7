package vote

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A party is the requests that share one vote. They take effect one after another, at the instant of that vote, or
// not at all. The other members see an ordinary bundle, with the last value of each key.
type party struct {
	requests []*Request
	batches  []*register.Batch
	// places holds the position in claims of each claim of each request.
	places [][]int
	// whole is the bundle of the first request, until Member.bundle completes it.
	whole *Bundle

	// These have an element for each key, and index finds it. index is nil if there is only one candidate.
	claims []register.Claim
	shards []*register.Shard
	cells  []register.Cell
	uses   []use
	index  map[string]int

	// depth is the highest number of writes of one key, and size the bytes of all batches.
	depth uint64
	size  int
}

// use is what a party does to one key.
type use struct {
	writes uint64
	// taken is set if a write changes the holder, which a later write would have to check.
	taken bool
}

func newParty(keys int, several bool) *party {
	keys = min(keys, register.MaxBatchKeys)
	p := &party{
		claims: make([]register.Claim, 0, keys), shards: make([]*register.Shard, 0, keys+1),
		cells: make([]register.Cell, 0, keys), uses: make([]use, 0, keys),
	}
	if several {
		p.index = make(map[string]int, keys)
	}
	return p
}

// admits reports whether r can follow the requests of p. All of its conditions are then about the bases, which the
// members check. It must have the same fences, because the bundle carries only those of the first request.
func (p *party) admits(r *Request) bool {
	if len(p.requests) == 0 {
		return true
	}
	if !slices.Equal(r.Batch.Fences, p.whole.Fences) && holds(rulePartyFences) || p.size+r.Batch.Size() > register.MaxBatchData {
		return false
	}
	keys := len(p.claims)
	for i := range r.claims {
		at, shared := p.index[r.keys[i]]
		switch {
		case !shared:
			keys++
		case p.claims[at].Session != r.claims[i].Session, p.uses[at].taken:
			return false
		case p.uses[at].writes > 0 && (r.claims[i].Value == nil || r.Batch.Accesses[i].Read) && holds(rulePartyReads):
			return false
		}
	}
	return keys <= register.MaxBatchKeys
}

// add appends a request that p admits, with the shard and the cell of each of its claims.
func (p *party) add(r *Request, whole *Bundle, shards []*register.Shard, cells []register.Cell) {
	if p.whole == nil {
		p.whole = whole
	}
	places := make([]int, len(r.claims))
	for i, key := range r.keys {
		at, shared := p.index[key]
		if !shared {
			at = p.addKey(r.claims[i], shards[i], cells[i])
		}
		places[i] = at
		if r.claims[i].Value != nil {
			u := &p.uses[at]
			u.writes, u.taken = u.writes+1, r.Batch.Accesses[i].Change.Take
			p.depth = max(p.depth, u.writes)
		}
	}
	p.requests = append(p.requests, r)
	p.batches = append(p.batches, r.Batch)
	p.places = append(p.places, places)
	p.size += r.Batch.Size()
}

// addKey adds the first claim of a key, and returns its position.
func (p *party) addKey(c register.Claim, shard *register.Shard, cell register.Cell) int {
	at := len(p.claims)
	if p.index != nil {
		p.index[c.Key] = at
	}
	p.claims = append(p.claims, c)
	p.shards = append(p.shards, shard)
	p.cells = append(p.cells, cell)
	p.uses = append(p.uses, use{})
	return at
}
