package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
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

// holeKeys holds the keys that a member had in each hole during the forced removal of an epoch. The first repair that
// drops a cell also discards the heads, which name the keys in the other holes.
type holeKeys struct {
	epoch uint64
	keys  map[store.Hole][]string
}

// DropDamage checks all tables, and drops the unreadable cells. A survivor calls it before it copies, because the
// remaining copies of a key may be too few for a refill afterward. Damage that it cannot drop is left to the refiller.
func (r *Repairer) DropDamage(ctx context.Context, conf *ring.Configuration) error {
	if err := r.dropAllHoles(ctx, conf); err != nil {
		r.core.Log.Debug("could not drop damaged cells; will retry", "error", err)
	}
	return ctx.Err()
}

// findAllDamage checks all tables, once in each epoch.
func (r *Repairer) findAllDamage(ctx context.Context, epoch uint64) error {
	if r.scrubbed.Load() == epoch {
		return nil
	}
	r.core.Store.Scrub()
	for r.core.Store.ScrubReport().Running {
		if err := core.Sleep(ctx, scrubPoll); err != nil {
			return err
		}
	}
	r.scrubbed.Store(epoch)
	return nil
}

// dropAllHoles repairs all damaged cells during a forced removal. It takes what it needs from the heads for every hole
// before it repairs the first.
func (r *Repairer) dropAllHoles(ctx context.Context, conf *ring.Configuration) error {
	if err := r.findAllDamage(ctx, conf.Epoch); err != nil {
		return err
	}
	r.dropping.Lock()
	defer r.dropping.Unlock()
	damage := slices.DeleteFunc(r.core.Store.Damage(), func(d store.Damage) bool { return len(d.Holes) == 0 })
	if len(damage) == 0 {
		return nil
	}
	for _, d := range damage {
		if err := r.core.Store.RewriteHidden(d); err != nil {
			return err
		}
		r.recordHeldKeys(ctx, conf.Epoch, d)
	}
	repair, err := r.forcedRepair(ctx, conf)
	if err != nil {
		return err
	}
	var failed error
	for _, d := range damage {
		failed = cmp.Or(failed, r.dropHoles(conf, d, repair))
	}
	return failed
}

// recordHeldKeys records the keys in the holes of d, as far as the heads name them. The caller holds r.dropping.
func (r *Repairer) recordHeldKeys(ctx context.Context, epoch uint64, d store.Damage) {
	if r.held.epoch != epoch {
		r.held = holeKeys{epoch, map[store.Hole][]string{}}
	}
	for _, hole := range d.Holes {
		keys, err := r.heldKeys(ctx, hole)
		if err == nil {
			r.held.keys[hole] = keys
		}
	}
}

// repairFunc replaces damaged tables, as Store.Repair does.
type repairFunc func(d store.Damage, keep []string) error

// dropHoles repairs one group of damaged tables. The caller holds r.dropping.
func (r *Repairer) dropHoles(conf *ring.Configuration, d store.Damage, repair repairFunc) error {
	d.AnySize = true // The ring serves nothing meanwhile, and needs this member.
	var held, unnamed []string
	for _, hole := range d.Holes {
		keys, named := r.held.keys[hole]
		if !named {
			unnamed = append(unnamed, fmt.Sprintf("some keys between %q and %q", hole.After, hole.UpTo))
		}
		held = append(held, keys...)
	}
	lost, err := r.keepReadable(d, held, repair)
	if err != nil {
		return err
	}
	for _, hole := range d.Holes {
		delete(r.held.keys, hole)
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
func (r *Repairer) keepReadable(d store.Damage, keys []string, repair repairFunc) (lost []string, err error) {
	keys, lost = r.splitByReadability(keys)
	for {
		err = repair(d, keys)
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
	var all, untried []string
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
				untried = append(untried, strconv.Quote(key))
			}
		}
	}
	all = append(all, untried...)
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
