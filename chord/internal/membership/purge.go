package membership

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// purgePageSize is how many cells a purge scans at a time.
const purgePageSize = 4000

// purge drops the cells that this node does not own in the configuration of st, or that a restore has voided. If a
// shutdown interrupts it, it resumes at the next start.
func (r *Reconfigurer) purge(st *core.RingState) {
	if r.core.Store != nil {
		dropped, err := reconfig.Purge(purgeEnv{r, st}, st.Placement, r.core.ID)
		for errors.Is(err, register.ErrUnreadable) && core.Sleep(r.core.Context(), core.IdleInterval) == nil {
			if !r.core.Damaged() {
				dropped, err = reconfig.Purge(purgeEnv{r, st}, st.Placement, r.core.ID)
			}
		}
		if err != nil {
			return // the store has failed or was closed, so the node is stopping
		}
		if dropped > 0 {
			r.core.Log.Info("dropped keys that this member no longer owns", "epoch", st.Placement.Configuration().Epoch, "keys", dropped)
		}
	}
	st.MarkPurged()
}

// purgeEnv is the environment in which reconfig.Purge runs.
type purgeEnv struct {
	reconfigurer *Reconfigurer
	st           *core.RingState
}

func (h purgeEnv) Keys(after string) (keys []string, last string, more bool, err error) {
	clearing := h.st.Placement.Configuration().Clearing()
	page, err := h.reconfigurer.core.Store.Skim(h.reconfigurer.core.Context(), store.SkimOptions{After: after, Limit: purgePageSize, Internal: true, Heads: true}, func(row *store.Row) error {
		key := string(row.Key)
		// A restore leaves a tombstone for each key that it has deleted, and loading them all would hold it up.
		cleared := clearing && row.IsTombstone() && !row.Tagged && h.st.Placement.Owns(h.reconfigurer.core.ID, key)
		if key != core.VoteKey && !cleared {
			keys = append(keys, key)
		}
		return nil
	})
	return keys, page.Next, page.More, err
}

func (h purgeEnv) Drop(keys []string) error {
	byShard := map[*replica.Driver][]string{}
	for _, key := range keys {
		d := h.reconfigurer.replica.Driver(key)
		byShard[d] = append(byShard[d], key)
	}
	for d, some := range byShard {
		_, result := d.Begin(func(shard *register.Shard, now register.Now, token uint64) { shard.Drop(now, token, some) })
		select {
		case res := <-result:
			if res.Outcome == register.NoQuorum {
				return register.ErrUnreadable
			}
		case <-h.reconfigurer.core.Context().Done():
			return h.reconfigurer.core.Context().Err()
		}
	}
	return nil
}
