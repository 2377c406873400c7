package backup

import (
	"context"
	"errors"
	"slices"
)

// dayDigits is the length of the date at the start of a timestamp.
const dayDigits = len("20060102")

// A fate is what becomes of a file when its series is pruned.
type fate int

const (
	// expired: the file is deleted.
	expired fate = iota
	// daily: it stays as the first of its day, but loses its increments.
	daily
	// recent: it stays with its increments.
	recent
)

// keptFile is a file that remains after pruning. It is expired only if it could not be deleted.
type keptFile struct {
	ownFile
	fate fate
}

// maxExtra bounds the extra files between two regular ones.
const maxExtra = 4

// surplusOf returns the names of the extra files beyond maxExtra, unless the series keeps those. It spares the newest,
// and the oldest ones, which may be all that predates an accident. Of the unverified files that a writer has left in a row,
// it spares the newest, which may be intact. The oldest file must come first.
func (s *Series) surplusOf(files []ownFile) map[string]bool {
	surplus := map[string]bool{}
	inARow, previous := 0, ""
	unverified := map[place]string{}
	for _, f := range files {
		if f.failed() {
			continue
		}
		if !f.verified() {
			if earlier, ok := unverified[f.run.place]; ok {
				surplus[earlier] = true
			}
			unverified[f.run.place] = f.name
			continue
		}
		delete(unverified, f.run.place)
		switch {
		case !f.run.Extra:
			inARow = 0
		default:
			inARow++
			if inARow > maxExtra && !s.KeepsExtras {
				surplus[previous] = true
			}
			previous = f.name
		}
	}
	return surplus
}

// dailiesOf returns the names of the first regular files of the last days, in UTC. It counts the days that have a file
// and reads no clock, so neither a pause nor a wrong date empties the history. The oldest file must come first.
func dailiesOf(files []ownFile, days int) []string {
	var firsts []string
	day := ""
	files = slices.DeleteFunc(slices.Clone(files), func(f ownFile) bool { return !f.regular() })
	for i, f := range files {
		// A file from a fast clock would pass for the latest for as long as it stayed.
		isAhead := i > 0 && i+1 < len(files) && files[i-1].stamp <= files[i+1].stamp && files[i+1].stamp < f.stamp
		if !isAhead && dayOf(f.stamp) != day {
			day = dayOf(f.stamp)
			firsts = append(firsts, f.name)
		}
	}
	return firsts[max(0, len(firsts)-days):]
}

func dayOf(stamp string) string { return stamp[:min(len(stamp), dayDigits)] }

// prune deletes the files that have failed, the surplus, and the files that are older than Keep regular ones, except for
// the dailies. It returns the others, newest first. It keeps latest even if a faster node has saved newer files.
func (s *Series) prune(ctx context.Context, files []ownFile, latest fileName) (kept []keptFile, err error) {
	var emptied []string
	regular, surplus, dailies := 0, s.surplusOf(files), dailiesOf(files, s.KeepDays)
	for _, f := range slices.Backward(files) {
		displaced := s.Keep > 0 && (regular >= s.Keep || surplus[f.name])
		if f.regular() {
			regular++
		}
		switch {
		case f.fileName == latest, !displaced && !f.failed():
			kept = append(kept, keptFile{f, recent})
			continue
		case slices.Contains(dailies, f.name):
			kept = append(kept, keptFile{f, daily})
			continue
		}
		failure := s.remove(ctx, f.name)
		if failure != nil {
			kept, err = append(kept, keptFile{f, expired}), errors.Join(err, failure)
		} else if f.tag != "" { // Files without a tag may remain on the disks of other nodes.
			emptied = append(emptied, f.tag)
		}
	}
	emptied = slices.DeleteFunc(slices.Compact(emptied), func(tag string) bool {
		return slices.ContainsFunc(kept, func(f keptFile) bool { return f.tag == tag })
	})
	if len(emptied) > 0 {
		err = errors.Join(err, s.Ledger.forget(ctx, emptied))
	}
	return kept, err
}
