package repair

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/chord/store"
)

// A forced removal continues with the copies that survive, and an unreadable cell is not among them. The member drops
// such cells, copies those keys from the other survivors like any that it lacks, and tells the operator which they are.

const (
	// maxNamedKeys is how many keys a report names. The log has all of them.
	maxNamedKeys = 20
	// maxTriedKeys is how many keys of a hole the preview of a removal tries to read. A failed read takes most of a
	// millisecond, and the member must answer within seconds. The other keys count as unreadable.
	maxTriedKeys = 500
)

// droppedCells describes what a member has dropped during the forced removal of an epoch.
type droppedCells struct {
	epoch uint64
	keys  []string // quoted keys, or descriptions of ranges
}

// DropDamage checks all tables, and drops the unreadable cells. A survivor calls it before it copies, because the
// remaining copies of a key may be too few for a refill afterward. Damage that it cannot drop is left to the refiller.
func (r *Repairer) DropDamage(ctx context.Context, conf *ring.Configuration) error {
	r.core.Store.Scrub()
	for r.core.Store.ScrubReport().Running {
		if err := core.Sleep(ctx, scrubPoll); err != nil {
			return err
		}
	}
	for _, d := range r.core.Store.Damage() {
		if len(d.Holes) == 0 {
			continue
		}
		if err := r.dropHoles(ctx, conf, d); err != nil {
			r.core.Log.Debug("could not drop damaged cells; will retry", "error", err)
		}
	}
	return ctx.Err()
}

// dropHoles repairs damage during a forced removal.
func (r *Repairer) dropHoles(ctx context.Context, conf *ring.Configuration, d store.Damage) error {
	r.dropping.Lock()
	defer r.dropping.Unlock()
	d.AnySize = true // The ring serves nothing meanwhile, and needs this member.
	if err := r.core.Store.RewriteHidden(d); err != nil {
		return err
	}
	if err := r.keepACLsEnabled(ctx); err != nil {
		return err
	}
	var held, unnamed []string
	for _, hole := range d.Holes {
		keys, err := r.heldKeys(ctx, hole)
		if err != nil {
			unnamed = append(unnamed, fmt.Sprintf("some keys between %q and %q", hole.After, hole.UpTo))
		}
		held = append(held, keys...)
	}
	lost, err := r.keepReadable(d, held)
	if err != nil {
		return err
	}
	lost = append(lost, unnamed...)
	for _, key := range lost {
		r.core.Log.Warn("dropped an unreadable copy during a forced removal", "key", key)
	}
	if before := r.dropped.Load(); before != nil && before.epoch == conf.Epoch {
		lost = append(lost, before.keys...)
	}
	r.dropped.Store(&droppedCells{conf.Epoch, lost})
	return nil
}

// keepReadable has the store repair d so that each of keys is either kept or returned, quoted. A cell in a hole may be
// readable only from a cache. If it is evicted before the store has copied it, the repair is repeated without it.
func (r *Repairer) keepReadable(d store.Damage, keys []string) (lost []string, err error) {
	keys, lost = r.splitByReadability(keys)
	for {
		err = r.core.Store.Repair(d, keys)
		if !errors.Is(err, register.ErrUnreadable) {
			return lost, err
		}
		var evicted []string
		keys, evicted = r.splitByReadability(keys)
		if len(evicted) == 0 {
			return nil, err
		}
		lost = append(lost, evicted...)
	}
}

// splitByReadability returns the keys whose cells this member can read, and the others, quoted.
func (r *Repairer) splitByReadability(keys []string) (readable, quoted []string) {
	for _, key := range keys {
		_, _, err := r.core.Store.Load(key)
		if errors.Is(err, register.ErrUnreadable) {
			quoted = append(quoted, strconv.Quote(key))
		} else {
			readable = append(readable, key)
		}
	}
	return readable, quoted
}

// Unreadable counts and names the keys that a forced removal may drop at this member. It fails if the member has
// holes and cannot tell which keys are in them.
func (r *Repairer) Unreadable(ctx context.Context) (count int, names string, err error) {
	if !r.core.Damaged() {
		return 0, "", nil
	}
	var all []string
	for _, d := range r.core.Store.Damage() {
		for _, hole := range d.Holes {
			keys, err := r.heldKeys(ctx, hole)
			if err != nil {
				return 0, "", err
			}
			tried := min(len(keys), maxTriedKeys)
			_, unreadable := r.splitByReadability(keys[:tried])
			all = append(all, unreadable...)
			for _, key := range keys[tried:] {
				all = append(all, strconv.Quote(key))
			}
		}
	}
	return len(all), nameKeys(all), nil
}

// Dropped counts and names the keys that this member has dropped in the forced removal that led to conf.
func (r *Repairer) Dropped(conf *ring.Configuration) (count int, names string) {
	d := r.dropped.Load()
	if d == nil || conf.Epoch > d.epoch+1 {
		return 0, ""
	}
	return len(d.keys), nameKeys(d.keys)
}

func nameKeys(keys []string) string {
	if len(keys) <= maxNamedKeys {
		return strings.Join(keys, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(keys[:maxNamedKeys], ", "), len(keys)-maxNamedKeys)
}
