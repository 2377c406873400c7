package txnsim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// views holds the members' cells at a consistent cut. Every member owns every key, but occasionally one
// lags behind or is missing.
type views struct {
	e         *port
	at        time.Duration
	placement *ring.Placement
	held      map[ring.Node]map[string]register.Cell
}

// captureViews has all members capture their cells at one moment during the call.
func (r *run) captureViews(e *port, before map[string]register.Value) (*views, error) {
	v := &views{e: e, placement: r.placement(members), held: map[ring.Node]map[string]register.Cell{}}
	return v, e.call(false, func() {
		v.at = r.Now
		all := v.placement.Configuration().All()
		for _, m := range all {
			v.held[m.ID.Node()] = map[string]register.Cell{}
		}
		for key, now := range r.values {
			late := r.Rand.IntN(2 * len(all)) // half of the time, no member lags
			for i, m := range all {
				has := now
				if i == late {
					has = before[key]
				}
				if has.Index() > 0 {
					v.held[m.ID.Node()][key] = register.Cell{Accepted: has.Write(), Value: has}
				}
			}
		}
		if r.Chance(0.3) {
			delete(v.held, all[r.Rand.IntN(len(all))].ID.Node())
		}
	})
}

func (v *views) Placement() *ring.Placement { return v.placement }

func (v *views) TombstonesRetained() bool { return v.e.w.Now-v.at < v.e.w.cfg.Memory }

// Changed reports a random subset of the keys, so that some are decided at once and some later.
func (v *views) Changed([]ring.Node) ([]string, error) {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.e.w.values)), func(string) bool { return v.e.w.Chance(0.7) }), nil
}

func (v *views) ReadCurrent(keys []string) (values []register.Value, _ error) {
	for _, key := range keys {
		value, err := v.e.Read(key)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

func (v *views) Pages(requests map[ring.Node]*cut.PageRequest) map[ring.Node]*cut.PageReply {
	replies := map[ring.Node]*cut.PageReply{}
	for m, q := range requests {
		reply := &cut.PageReply{}
		var keys []string
		for key := range v.held[m] {
			if len(q.Keys) == 0 && strings.HasPrefix(key, q.Prefix) && key > q.After || slices.Contains(q.Keys, key) {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)
		if limit := 2; len(keys) > limit && len(q.Keys) == 0 { // small pages, so that a read needs several
			keys, reply.More = keys[:limit], true
		}
		for _, key := range keys {
			c := v.held[m][key]
			// Act as if this member were the primary of some of the keys.
			whole := len(q.Keys) > 0 || q.Values && (len(key)+int(m))%2 == 0
			if err := reply.Add([]byte(key), register.AppendCell(nil, &c), whole); err != nil {
				panic(err)
			}
		}
		if len(q.Keys) > 0 {
			reply.Last = q.Keys[len(q.Keys)-1]
		}
		replies[m] = reply
	}
	return replies
}

// TestConsistentCut checks that package cut reconstructs a consistent state from the members' views: while
// transactions transfer money between accounts, the total never changes.
func TestConsistentCut(t *testing.T) {
	const each = 100
	reads := 0
	scenario(t, 150, func(r *run) func(e *port, o **operation) error {
		before := map[string]register.Value{}
		r.changedBy = func(_ *port, key string, _ *register.Change, cur, _ *register.Value) { before[key] = *cur }
		for i := range 2 + r.Rand.IntN(4) {
			key := fmt.Sprintf("account/%d", i)
			r.keys = append(r.keys, key)
			for range 2 { // twice, so that a lagging member has the balance too
				r.world.change(r.nodes[0], key, register.Change{Kind: register.Put, Data: data(each)})
			}
		}
		return func(e *port, _ **operation) error {
			if r.Chance(0.5) {
				from, to := r.key(), r.key()
				if from == to {
					return nil
				}
				if r.Chance(0.5) {
					return transferOneShot(e, from, to, 1+r.Rand.IntN(5))
				}
				return transfer(e, from, to, 1+r.Rand.IntN(5))
			}
			v, err := r.captureViews(e, before)
			if err != nil {
				return err
			}
			var present []ring.Node
			for m := range v.held {
				present = append(present, m)
			}
			slices.Sort(present)
			reading, err := cut.Begin(v, present)
			if err != nil {
				return err
			}
			for range 2 { // a second read must be consistent too
				s := state{}
				err = reading.Each("account/", true, func(it *cut.Item) error {
					s[it.Key] = number(&it.Value)
					return nil
				})
				if err != nil {
					return err
				}
				if reads++; s.total() != each*len(r.keys) {
					r.violate("at a consistent cut the accounts held %v", s)
				}
			}
			return nil
		}
	})
	if reads < 1000 {
		t.Errorf("only %d cuts were read", reads)
	}
}
