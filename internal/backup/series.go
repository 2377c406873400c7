package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// ErrEmpty means that nothing was saved, because the ring has nothing beyond its first token. After a disaster, the
// new ring's file would otherwise pass for the newest backup.
var ErrEmpty = errors.New("the ring has no keys")

// ErrNotDue means that nothing was saved, because the schedule has only looked for the ring's first keys.
var ErrNotDue = errors.New("no snapshot is due")

// Series saves snapshots under names that differ in their timestamp, and deletes the oldest ones.
//
// It deletes only the files in the ring's ledger, and counts only those that were verified. It therefore spares
// the files of a lost ring, and those of a copy of its own, and failed uploads displace nothing.
type Series struct {
	Source Source
	Store  Store
	Ledger *Ledger
	// Name is the name of the files without a timestamp, such as ring.snap.
	Name string
	// NameRing puts the ring's ID and name into the names. Encrypted files always have them, because nothing else
	// could tell their ring.
	NameRing   bool
	Recipients Recipients
	// Keep is the number of verified files that remain after a save, or 0 for all. The files of extra saves do not
	// count, so that they never shorten the history.
	Keep int
	// KeepDays is for how many days the first file of each day remains beyond Keep, without its increments.
	KeepDays int
	// KeepsExtras spares all extra files until their turn, because increments may have no other base.
	KeepsExtras bool

	// rebase is nil unless increments continue from the next file.
	rebase *rebase
}

// Saved describes a snapshot that a Series has saved.
type Saved struct {
	ringadmin.SavedSnapshot
	Info *snapfile.Info
	// Warning is set if old files could not be deleted, never will be, or are missing.
	Warning error
	// Oldest is when the save of the series' oldest remaining file began.
	Oldest time.Time

	oldestIncrement time.Time
}

// Save saves and verifies one snapshot, and then deletes the oldest ones.
func (s *Series) Save(ctx context.Context) (Saved, error) { return s.saveAt(ctx, time.Now().UTC()) }

func (s *Series) saveAt(ctx context.Context, began time.Time) (saved Saved, err error) {
	turn := turnOf(ctx)
	due := !turn.onlyKeys
	err = s.Source(ctx, func(ctx context.Context, from io.Reader) error {
		var head bytes.Buffer
		in := &stickyReader{r: from}
		info, err := readSummary(io.TeeReader(in, &head))
		if err != nil {
			return in.causeOr(err)
		}
		turn.keyless = info.Keys == 0
		due = due || !turn.keyless
		if !due {
			return nil
		}
		if isEmpty(info) {
			return ErrEmpty
		}
		saved, err = s.store(ctx, began, info, io.MultiReader(&head, in))
		return err
	})
	if !due {
		return Saved{}, ErrNotDue // An unreachable ring is no failure yet either.
	}
	return saved, err
}

// readSummary reads a snapshot's metadata. If there are no keys, it reads on to count the tokens, policies and roles.
func readSummary(from io.Reader) (*snapfile.Info, error) {
	hasKeys := errors.New("the snapshot has keys")
	info, err := snapfile.Read(from, func(info *snapfile.Info) error {
		if info.Keys > 0 {
			return hasKeys
		}
		return nil
	}, func(*jsonl.Entry) error { return nil })
	if errors.Is(err, hasKeys) {
		return info, nil
	}
	return info, err
}

// isEmpty reports whether a snapshot holds no more than a new ring, which may create its first token by itself.
func isEmpty(info *snapfile.Info) bool {
	return info.Keys == 0 && info.ACLs.Tokens <= 1 && info.ACLs.Policies == 0 && info.ACLs.Roles == 0
}

// store saves a snapshot whose metadata is known.
func (s *Series) store(ctx context.Context, began time.Time, info *snapfile.Info, from io.Reader) (Saved, error) {
	names := s.namesOf(info)
	files, listErr := s.list(ctx, names, info.RingID)
	a, err := s.Ledger.begin(ctx, info.RingID, s.Store.Path(s.Name), began.Format(StampLayout), files, listErr == nil)
	if err != nil {
		return Saved{}, err
	}
	file := names.of(a.stamp, a.run.Tag)
	s.rebase.onCut(ctx, s.Store, file.name, info)
	files = s.makeRoom(ctx, names, a, files, listErr == nil)
	// Overwriting needs no hard links, which some network file systems lack. The tag makes the name unique.
	if info, err = Put(ctx, s.Store, file.name, true, from, s.Recipients); err != nil {
		return Saved{}, err
	}
	saved := Saved{Info: info}
	saved.Time, saved.File, saved.Keys, saved.Encrypted = began, s.Store.Path(file.name), info.Keys, len(s.Recipients) > 0
	recordErr := s.Ledger.finish(ctx, a)
	s.rebase.onStored(ctx, &saved)
	cleanErr := errors.Join(listErr, s.removeUnfinished(ctx, names, a))
	kept, err := s.prune(ctx, a.all.own(append(files, file)), file)
	if listErr == nil { // Otherwise kept lacks the earlier snapshots, and their increments would count as expired.
		retained := s.retainedIncrements(names, kept, file)
		oldest, oldestErr := retained.oldest(ctx)
		saved.Oldest, saved.oldestIncrement = oldestOf(kept), oldest
		err = errors.Join(err, oldestErr, retained.pruneOthers(ctx))
	}
	if err = errors.Join(cleanErr, err); err != nil {
		err = fmt.Errorf("delete old snapshots: %w", err)
	}
	saved.Warning = errors.Join(s.describeLoss(kept), s.describeEvicted(a.all, files), recordErr, err)
	return saved, nil
}

// oldestOf returns the time of the oldest verified file, or zero. The newest file must come first.
func oldestOf(kept []keptFile) time.Time {
	for _, f := range slices.Backward(kept) {
		if f.verified() {
			return timeOfStamp(f.stamp)
		}
	}
	return time.Time{}
}

// makeRoomTimeout keeps a target whose deletions stall from holding up a snapshot that has already been taken.
const makeRoomTimeout = time.Minute

// makeRoom deletes what is not needed even if the attempt fails, as after Keep was lowered, and returns the remaining
// files. It ignores errors, because each step is repeated after the save.
func (s *Series) makeRoom(ctx context.Context, names fileNames, a *attempt, files []fileName, listed bool) []fileName {
	ctx, cancel := context.WithTimeout(ctx, makeRoomTimeout)
	defer cancel()
	// In a bucket, leftovers may be the upload of a slower node, which must not be aborted until there is a newer
	// snapshot.
	if _, local := s.Store.(*Directory); local {
		_ = s.removeUnfinished(ctx, names, a)
	}
	kept, _ := s.prune(ctx, a.all.own(files), fileName{})
	if listed {
		_ = s.retainedIncrements(names, kept, names.of(a.stamp, a.run.Tag)).pruneOthers(ctx)
	}
	remaining := slices.DeleteFunc(files, func(f fileName) bool {
		_, own := a.all.owner(f)
		return own
	})
	for _, f := range kept {
		remaining = append(remaining, f.fileName)
	}
	return remaining
}

// list returns the files that may belong to the series.
func (s *Series) list(ctx context.Context, names fileNames, ringID string) (found []fileName, _ error) {
	files, err := s.Store.List(ctx, names.head)
	if err != nil {
		return nil, err
	}
	for _, stored := range files {
		f, ok := names.parse(stored.Name)
		if !ok {
			continue
		}
		// Without a tag, only the ring's ID sets a file apart.
		if f.tag != "" || f.ring == names.id || (f.ring == "" && !s.NameRing && s.isOfRing(ctx, f.name, ringID)) {
			found = append(found, f)
		}
	}
	return found, nil
}

// isOfRing reports whether a file's metadata can be read and names the ring.
func (s *Series) isOfRing(ctx context.Context, name, ringID string) bool {
	f, err := s.Store.Open(ctx, name)
	if err != nil {
		return false
	}
	defer f.Close() // read-only
	info, err := snapfile.ReadInfo(f)
	return err == nil && info.RingID == ringID
}

// removeUnfinished deletes what the ring's attempts before a have left.
func (s *Series) removeUnfinished(ctx context.Context, names fileNames, a *attempt) error {
	current := ownFile{names.of(a.stamp, a.run.Tag), a.run}
	return s.Store.RemoveUnfinished(ctx, func(name string) bool {
		f, ok := names.parse(name)
		if !ok || (f.tag == "" && f.ring != names.id) {
			return false
		}
		own, ok := a.all.owner(f)
		return ok && compareFiles(own, current) < 0
	})
}

// remove deletes a file that is pruned. Another writer may have been faster.
func (s *Series) remove(ctx context.Context, name string) error {
	err := s.Store.Remove(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// describeEvicted returns an error for as long as the target has files that the ledger may have evicted. They cannot
// be told from those of a copy of the ring, so only the user may delete them.
func (s *Series) describeEvicted(all runs, files []fileName) error {
	until := all.evictedUntil()
	evicted := slices.DeleteFunc(slices.Clone(files), func(f fileName) bool {
		if f.stamp > until {
			return true
		}
		_, known := all.owner(f)
		return known
	})
	if s.Keep == 0 || len(evicted) == 0 {
		return nil
	}
	newest := slices.MaxFunc(evicted, func(a, b fileName) int { return cmp.Compare(a.stamp, b.stamp) })
	return fmt.Errorf("the ring's list of snapshots has overflowed, so old files are no longer pruned (%d, up to %s); "+
		"delete or move them. If this recurs, keep fewer files, or give each writer its own target",
		len(evicted), s.Store.Path(newest.name))
}

// lossReports is the number of saves for which a series that is never pruned reports missing files.
const lossReports = 24

// describeLoss returns an error for as long as the series is short because files have vanished. The newest file must
// come first.
func (s *Series) describeLoss(files []keptFile) error {
	end := "when that file is pruned"
	if s.Keep == 0 {
		files, end = files[:min(len(files), lossReports)], fmt.Sprintf("%d saves after that file", lossReports)
	}
	for _, f := range files {
		if f.run.AfterLoss && f.stamp == f.run.First && f.fate != daily {
			return fmt.Errorf("the snapshots before %s are missing; check that their volume is mounted. "+
				"If they are gone for good, this warning ends %s", s.Store.Path(f.name), end)
		}
	}
	return nil
}
