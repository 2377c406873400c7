package antientropy

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Pair provides access to this member and one other member of the ring.
type Pair interface {
	// Digest asks the other member for the digest of the shared keys after a key. The other member chooses
	// where the range ends, unless it is the last range.
	Digest(after string) (*Range, error)
	// Mine and Theirs return a page of the shared keys from this member and from the other member,
	// respectively.
	Mine(Query) (*Page, error)
	Theirs(Query) (*Page, error)
	// Take copies cells from the other member to this one, and Give copies them in the opposite direction.
	// Both return the number of cells that were copied, and the number that could not be resolved.
	Take(keys []string) (copied, left int, err error)
	Give(keys []string) (copied, left int, err error)
	// InFlightSince returns the timestamp at or above which a ballot's Accepts may still be in flight.
	InFlightSince() uint64
	Sleep(time.Duration) error
}

// Range is the digest of a range of keys. If More is set, the range ends at Next.
type Range struct {
	Next string
	More bool
	Hash []byte
}

// Query selects the keys after After, up to UpTo unless that is empty. Alternatively, it selects only Keys.
type Query struct {
	After, UpTo string
	Keys        []string
}

// Page lists the cells that a member holds for some keys. Next is the last key that was scanned, and
// Scanned is the number of scanned keys.
type Page struct {
	Notes   []Note
	Next    string
	More    bool
	Scanned uint64
}

const (
	// recheckDelay is the delay before a difference that may be a write in flight is checked again.
	recheckDelay = 100 * time.Millisecond
	// throttleDelay is how long a comparison sleeps after a page whose differences were all writes in
	// flight. Under load there are always some, and checking them takes resources from the writers. A
	// comparison that finds real differences does not sleep.
	throttleDelay = time.Second
	// partialRange is the number of keys in a range of a partial comparison.
	partialRange = 1000
)

// Comparison compares two members.
type Comparison struct {
	Pair
	// CatchingUp means that one of the members has just returned, so real differences are expected.
	CatchingUp bool
	// Partial restricts the comparison to Keys, which must be sorted.
	Partial bool
	Keys    []string
	// Scanned counts the keys that this member has scanned.
	Scanned uint64
	// Ranges counts the ranges that were compared, and Differing those that differed.
	Ranges, Differing int
	// Received and Given count the cells that were repaired at this member and at the other one. Left
	// counts those that could not be resolved.
	Received, Given, Left int
}

// Next compares and repairs the range after a key. If there are more ranges, it returns the key after which
// the next one begins.
func (c *Comparison) Next(after string) (upTo string, more bool, err error) {
	if c.Partial {
		return c.nextKeys(after)
	}
	theirs, err := c.Digest(after)
	if err != nil {
		return "", false, err
	}
	if theirs.More {
		if theirs.Next <= after {
			return "", false, fmt.Errorf("invalid range: it ends at %q but starts after %q", theirs.Next, after)
		}
		upTo = theirs.Next
	}
	mine, err := c.digest(after, upTo)
	if err != nil {
		return "", false, err
	}
	c.Ranges++
	if !bytes.Equal(mine, theirs.Hash) {
		c.Differing++
		if err := c.repair(after, upTo); err != nil {
			return "", false, err
		}
	}
	return upTo, theirs.More, nil
}

// nextKeys is Next for a partial comparison.
func (c *Comparison) nextKeys(after string) (upTo string, more bool, err error) {
	first, _ := slices.BinarySearch(c.Keys, after+"\x00")
	keys := c.Keys[first:]
	if len(keys) == 0 {
		return "", false, nil
	}
	if more = len(keys) > partialRange; more {
		keys, upTo = keys[:partialRange], keys[partialRange-1]
	}
	diffs, err := c.diffKeys(keys)
	if err != nil {
		return "", false, err
	}
	c.Scanned += uint64(len(keys))
	if c.Ranges++; len(diffs) > 0 {
		c.Differing++
		if diffs, err = c.dropInFlight(diffs); err == nil {
			err = c.copyBothWays(diffs)
		}
	}
	return upTo, more, err
}

// diffKeys finds the differences among sorted keys, of which there must be at least one.
func (c *Comparison) diffKeys(keys []string) ([]difference, error) {
	theirs, err := c.Theirs(Query{Keys: keys})
	if err != nil {
		return nil, err
	}
	mine, err := c.Mine(Query{Keys: keys})
	if err != nil {
		return nil, err
	}
	return differences(mine.Notes, theirs.Notes), nil
}

// digest returns the digest of this member's cells in a range. An empty upTo means that the range has no
// end.
func (c *Comparison) digest(after, upTo string) ([]byte, error) {
	d := NewDigest()
	for more := true; more; {
		page, err := c.Mine(Query{After: after, UpTo: upTo})
		if err != nil {
			return nil, err
		}
		d.Add(page.Notes)
		c.Scanned += page.Scanned
		after, more = page.Next, page.More
	}
	return d.Sum(), nil
}

// repair repairs a range whose digests differ.
func (c *Comparison) repair(after, upTo string) error {
	for more := true; more; {
		diffs, end, m, err := c.diffPage(after, upTo)
		if err != nil {
			return err
		}
		if diffs, err = c.dropInFlight(diffs); err != nil {
			return err
		}
		if err := c.copyBothWays(diffs); err != nil {
			return err
		}
		after, more = end, m
	}
	return nil
}

// difference is a key for which one member lacks the cell that the other holds.
type difference struct {
	key          string
	newer, older CellState
	// theirs is set if the other member holds the newer cell.
	theirs bool
}

// diffPage finds the differences in the first page of a range. It returns the end of that page, and whether
// the range continues after it.
func (c *Comparison) diffPage(after, upTo string) (diffs []difference, end string, more bool, err error) {
	theirs, err := c.Theirs(Query{After: after, UpTo: upTo})
	if err != nil {
		return nil, "", false, err
	}
	end = upTo
	if more = theirs.More; more {
		if end = theirs.Next; end <= after {
			return nil, "", false, fmt.Errorf("invalid page: it ends at %q but starts after %q", end, after)
		}
	}
	mine, err := c.Mine(Query{After: after, UpTo: end})
	if err != nil {
		return nil, "", false, err
	}
	if mine.More { // the local keys do not fit in one page
		end, more = mine.Next, true
		n := len(theirs.Notes)
		for n > 0 && theirs.Notes[n-1].Key > end {
			n--
		}
		theirs.Notes = theirs.Notes[:n]
	}
	return differences(mine.Notes, theirs.Notes), end, more, nil
}

// differences merges two owners' sorted notes for a range, and returns the cells that either lacks, in key
// order.
func differences(mine, theirs []Note) []difference {
	var diffs []difference
	for len(mine) > 0 || len(theirs) > 0 {
		var m, t CellState
		var key string
		order := 0
		switch {
		case len(theirs) == 0:
			order = -1
		case len(mine) == 0:
			order = 1
		default:
			order = strings.Compare(mine[0].Key, theirs[0].Key)
		}
		if order <= 0 {
			key, m, mine = mine[0].Key, mine[0].State(), mine[1:]
		}
		if order >= 0 {
			key, t, theirs = theirs[0].Key, theirs[0].State(), theirs[1:]
		}
		switch {
		case m.Lacks(t):
			diffs = append(diffs, difference{key: key, newer: t, older: m, theirs: true})
		case t.Lacks(m):
			diffs = append(diffs, difference{key: key, newer: m, older: t})
		}
	}
	return diffs
}

// dropInFlight removes the differences that are writes in flight. If none remain, it sleeps for
// throttleDelay, unless CatchingUp is set.
func (c *Comparison) dropInFlight(diffs []difference) ([]difference, error) {
	young := c.InFlightSince()
	if !slices.ContainsFunc(diffs, func(d difference) bool { return d.newer.Accepted.Time >= young }) {
		return diffs, nil
	}
	diffs, err := c.recheck(diffs)
	if err == nil && len(diffs) == 0 && !c.CatchingUp {
		err = c.Sleep(throttleDelay)
	}
	return diffs, err
}

// recheck waits briefly and returns the differences that persist. A write in flight changes the cell of the
// lagging member, so it is not among them.
func (c *Comparison) recheck(before []difference) (remaining []difference, err error) {
	if err := c.Sleep(recheckDelay); err != nil {
		return nil, err
	}
	var keys []string
	older := make(map[string]difference, len(before))
	for _, d := range before {
		older[d.key] = d
		keys = append(keys, d.key)
	}
	diffs, err := c.diffKeys(keys)
	if err != nil {
		return nil, err
	}
	for _, d := range diffs {
		if was := older[d.key]; was.theirs == d.theirs && was.older == d.older {
			remaining = append(remaining, d)
		}
	}
	return remaining, nil
}

// copyBothWays copies each newer cell to the member that lacks it.
func (c *Comparison) copyBothWays(diffs []difference) error {
	var take, give []string
	for _, d := range diffs {
		if d.theirs {
			take = append(take, d.key)
		} else {
			give = append(give, d.key)
		}
	}
	n, left, err := c.Take(take)
	c.Received += n
	c.Left += left
	if err != nil {
		return err
	}
	n, left, err = c.Give(give)
	c.Given += n
	c.Left += left
	return err
}
