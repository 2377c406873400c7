package listing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// One key that exists proves that its folded group does. Members therefore skip the rest of a group after a
// few samples. The listing ignores whatever any member has skipped, and never concludes that such a group is
// empty: if none of the samples exists after all, it starts over with more of them.

const (
	// firstSamples is the number of samples of each group, and samplesGrowth multiplies it when they were too few.
	firstSamples  = 4
	samplesGrowth = 16
)

// errTooFewSamples means that the scanned keys of a group are gone, although skipped ones may exist.
var errTooFewSamples = fmt.Errorf("%w: the samples of a group were deleted", errUnsettled)

// groupEnd returns a bound above every key of a group. Keys are UTF-8, which never contains this byte.
func groupEnd(group string) string { return group + "\xff" }

// noteSkipped records which parts of groups a member may have left out of a page. It repeats the member's
// count, so it need not know whether that member's version skips at all.
func (l *listing) noteSkipped(req *ScanRequest, page []Cell) error {
	if req.Separator == "" {
		return nil
	}
	s := NewSelector(req)
	for i := range page {
		key := page[i].Key
		group, folded := l.q.Fold(key)
		if !folded || l.beyond(key) {
			continue
		}
		front, err := page[i].front()
		if err != nil {
			return err
		}
		if s.count([]byte(key), front) && !l.wasSkipped(key) {
			l.skipped[group] = key
		}
	}
	return nil
}

// skip moves the scan past a folded group that is already in the result.
func (l *listing) skip() {
	group, folded := l.q.Fold(l.upTo)
	if !folded {
		return
	}
	for k := range l.agreed.backward {
		if l.skipped[group] != "" || !strings.HasPrefix(k.key, group) {
			break
		}
		if live, _ := l.visibleState(&k.cell); live {
			l.skipped[group] = l.upTo
		}
	}
	if l.skipped[group] != "" {
		l.upTo = groupEnd(group)
	}
}

// wasSkipped reports whether the scan skipped a key.
func (l *listing) wasSkipped(key string) bool {
	if len(l.only) > 0 {
		_, wanted := slices.BinarySearch(l.only, key)
		return !wanted
	}
	group, _ := l.q.Fold(key)
	after, ok := l.skipped[group]
	return ok && key > after
}

// checkSamples returns errTooFewSamples unless each partly skipped group contains one of the given keys.
func (l *listing) checkSamples(keys func(add func(key string))) error {
	if len(l.skipped) == 0 || !holds(ruleSampleExists) {
		return nil
	}
	found := make(map[string]bool, len(l.skipped))
	keys(func(key string) {
		if group, _ := l.q.Fold(key); l.skipped[group] != "" {
			found[group] = true
		}
	})
	if len(found) < len(l.skipped) {
		return errTooFewSamples
	}
	return nil
}

// checkSamplesRemain checks that a further round may still find a key in each partly skipped group.
func (l *listing) checkSamplesRemain() error {
	return l.checkSamples(func(add func(string)) {
		for k := range l.agreed.all {
			if live, _ := l.visibleState(&k.cell); live || l.orphans[k.key] != (txn.ID{}) {
				add(k.key)
			}
		}
		for key := range l.disputed {
			add(key)
		}
	})
}

// checkSamplesExist checks that a scan has a key of each partly skipped group that exists whether or not its
// intent is applied.
func (l *listing) checkSamplesExist(keys []txn.KeyValue) error {
	return l.checkSamples(func(add func(string)) {
		for i := range keys {
			if l.visibleValue(&keys[i].Value).Live {
				add(keys[i].Key)
			}
		}
	})
}
