package backup

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// tagLength is the number of base32 digits in a tag.
const tagLength = 8

// run is a sequence of files that one process has written to one place: any number of failed attempts, then verified
// files, and then at most one attempt that has failed or is not over. Its timestamps only rise.
//
// A copy of the ring inherits the runs, but not the process. It knows the original's files up to Tried, and
// gives its own files another tag.
type run struct {
	// Tag is random, and is in the name of each file. It is empty in a run that stands for the files of a version
	// before 0.5.0.
	Tag string
	// Order ranks the runs, so that a wrong clock does not decide which files are the oldest.
	Order uint64
	place
	// First and Last are the timestamps of the first and the last verified file, and Tried that of the last attempt.
	First string
	Last  string
	Tried string
	// AfterLoss is set if the writer's earlier files were missing when the run began.
	AfterLoss bool
	// Extra is set if the files were saved outside the interval; see turn.
	Extra bool
}

// place holds hashes of a writer's name and of its target. Nodes may have different disks at the same path.
type place struct {
	Writer string
	Target string
}

// runFields is the number of fields in the text of a run.
const runFields = 9

// MarshalText encodes a run as one JSON value, because the HTTP API limits their number in a request.
func (r run) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%s,%d,%s,%s,%s,%s,%s,%t,%t",
		r.Tag, r.Order, r.Writer, r.Target, r.First, r.Last, r.Tried, r.AfterLoss, r.Extra), nil
}

// UnmarshalText ignores any further fields, which a later version may add.
func (r *run) UnmarshalText(text []byte) (err error) {
	f := strings.Split(string(text), ",")
	if len(f) < runFields {
		return fmt.Errorf("a run has %d fields instead of %d", len(f), runFields)
	}
	*r = run{
		Tag: f[0], place: place{Writer: f[2], Target: f[3]}, First: f[4], Last: f[5], Tried: f[6],
		AfterLoss: f[7] == "true", Extra: f[8] == "true",
	}
	r.Order, err = strconv.ParseUint(f[1], 10, 64)
	return err
}

func newTag() string { return strings.ToLower(rand.Text()[:tagLength]) }

// id is the same for all versions of a run.
func (r run) id() string { return cmp.Or(r.Tag, r.Last) }

func (r run) hasSaved() bool { return r.Last != "" }

func compareRuns(a, b run) int {
	return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.id(), b.id()))
}

// runs is sorted by compareRuns.
type runs []run

// with returns the runs with r added or updated.
func (all runs) with(r run) runs {
	all = append(all.without(r.id()), r)
	slices.SortFunc(all, compareRuns)
	return all
}

func (all runs) without(ids ...string) runs {
	return slices.DeleteFunc(slices.Clone(all), func(r run) bool { return slices.Contains(ids, r.id()) })
}

func (all runs) nextOrder() uint64 {
	if len(all) == 0 {
		return 1
	}
	return all[len(all)-1].Order + 1
}

// owner returns the run that has written a file.
func (all runs) owner(f fileName) (_ ownFile, ok bool) {
	for _, r := range all {
		if r.Tag == f.tag && f.stamp <= r.Tried {
			return ownFile{f, r}, true
		}
	}
	return ownFile{}, false
}

// own returns the files that the runs have written, oldest first.
func (all runs) own(files []fileName) (own []ownFile) {
	for _, f := range files {
		if o, ok := all.owner(f); ok {
			own = append(own, o)
		}
	}
	slices.SortFunc(own, compareFiles)
	return own
}

// ownFile is a file with the run that has written it.
type ownFile struct {
	fileName
	run run
}

func (f ownFile) verified() bool { return f.run.First <= f.stamp && f.stamp <= f.run.Last }

// regular reports whether a file counts toward Series.Keep.
func (f ownFile) regular() bool { return f.verified() && !f.run.Extra }

// failed reports whether the writer has seen the save fail. A file that is neither verified nor failed may be intact.
func (f ownFile) failed() bool { return f.stamp < f.run.First }

func compareFiles(a, b ownFile) int {
	return cmp.Or(compareRuns(a.run, b.run), cmp.Compare(a.stamp, b.stamp))
}

// next returns the run for a file with a timestamp: the one with a tag if it can go on, or else a new one. present
// holds the own files at the place, if listed is set.
func (all runs) next(tag string, at place, stamp string, present []ownFile, listed, extra bool) run {
	present = slices.DeleteFunc(slices.Clone(present), func(f ownFile) bool { return !f.verified() })
	next := run{Tag: newTag(), Order: all.nextOrder(), place: at, Tried: stamp, Extra: extra}
	next.AfterLoss = listed && all.areMissing(at, present)
	i := slices.IndexFunc(all, func(r run) bool { return r.id() == tag })
	if i < 0 || stamp <= all[i].Tried {
		return next
	}
	current := all[i]
	// A later run's file may be about to appear here. Its verified ones are either present, or on another disk.
	overtaken := slices.ContainsFunc(all[i+1:], func(r run) bool { return r.Target == at.Target && r.Tried != r.Last })
	inPlace := len(present) > 0 && present[len(present)-1].run == current
	switch {
	case !current.hasSaved():
		next.Tag = current.Tag
	case current.Tried == current.Last && inPlace && !overtaken && current.Extra == extra:
		next = current
		next.Tried = stamp
	}
	return next
}

// areMissing reports whether the files that were last saved at a place have vanished without being pruned.
func (all runs) areMissing(at place, present []ownFile) bool {
	for _, r := range all {
		switch {
		case r.place != at || !r.hasSaved():
		case len(present) == 0:
			return true
		case compareRuns(r, present[len(present)-1].run) > 0:
			return !r.AfterLoss // When a volume is mounted again, it hides the files that were saved in its absence.
		}
	}
	return false
}
