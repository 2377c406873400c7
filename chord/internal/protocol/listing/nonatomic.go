package listing

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// Scan returns the keys in a range, each with a value on which a quorum of its owners agrees. It
// implements txn.Registers.Scan.
func Scan(open RingFunc, c *txn.Coordinator, q txn.Range) (txn.ScanResult, error) {
	return ScanWithin(open, c, q, 0)
}

// ScanWithin is like Scan, but fails with TooLarge once it has received more than the given number of bytes,
// unless that is 0. Tombstones and the copies of different members count too.
func ScanWithin(open RingFunc, c *txn.Coordinator, q txn.Range, bytes int) (res txn.ScanResult, err error) {
	query := Query{Prefix: q.Prefix, Separator: q.Separator, After: q.After, Limit: q.Limit, Values: q.Values, MayPause: q.Pause}
	err = retry(open, c, query, func(l *listing) (err error) {
		l.until, l.maxReceived = q.UpTo, bytes
		if q.Keys != nil {
			l.only = *q.Keys
		}
		l.from, l.upTo = q.After, q.After // a range may begin inside a group
		if q.Pause {
			l.samples *= samplesGrowth // the samples may be what kept changing
		}
		if q.Paused {
			l.pause = pause{start: l.Now(), scheduled: true}
		}
		if res, err = l.scanResult(); err != nil {
			l.resumeWriters()
		}
		return err
	})
	return res, err
}

// ScanPage is like Scan for the values of some keys under a prefix, which must be sorted. It reads only as many of
// them as fit into one page of each member.
func ScanPage(open RingFunc, c *txn.Coordinator, prefix string, keys []string) (res txn.ScanResult, err error) {
	err = retry(open, c, Query{Prefix: prefix, Values: true}, func(l *listing) (err error) {
		l.only = keys
		if err := l.scan(); err != nil {
			return err
		}
		res, err = l.readScanned()
		return err
	})
	return res, err
}

// scanResult scans the range.
func (l *listing) scanResult() (txn.ScanResult, error) {
	for {
		if err := l.scan(); err != nil {
			return txn.ScanResult{}, err
		}
		if l.ended || l.q.Limit > 0 && l.countLive() >= l.q.Limit {
			break
		}
		l.skip()
		if err := l.catchUp(); err != nil {
			return txn.ScanResult{}, err
		}
	}
	if l.q.MayPause {
		if err := l.awaitQuiet(); err != nil {
			return txn.ScanResult{}, err
		}
	}
	return l.readScanned()
}

// readScanned returns the scanned keys. It individually reads those on which the owners disagree.
func (l *listing) readScanned() (txn.ScanResult, error) {
	if err := l.readDisputed(); err != nil {
		return txn.ScanResult{}, err
	}
	res := txn.ScanResult{Keys: make([]txn.KeyValue, 0, l.agreed.len), More: !l.ended, UpTo: l.upTo, Moved: l.moved, Resume: l.pause.resume}
	var missing []int // keys whose values no member included
	for k := range l.agreed.all {
		kv := txn.KeyValue{Key: k.key, Value: k.cell.full().Value}
		if l.q.Values && !k.cell.hasData && !kv.Value.IsTombstone() {
			missing = append(missing, len(res.Keys))
		}
		res.Keys = append(res.Keys, kv)
	}
	err := l.Each(len(missing), func(i int) error {
		kv := &res.Keys[missing[i]]
		v, err := l.readValue(kv.Key)
		kv.Value = v // if the key has changed since, use its current value
		return err
	})
	if err != nil {
		return txn.ScanResult{}, err
	}
	return res, l.checkSamplesExist(res.Keys)
}

// quietRounds limits the rounds of awaitQuiet. A pause does not stop a transaction that has begun.
const quietRounds = 8

// awaitQuiet pauses writers, and merges their changes until a round finds none. The pause starts only after the
// scan, which may take longer than any pause.
func (l *listing) awaitQuiet() error {
	if err := l.pauseWriters(true); err != nil {
		return err
	}
	for round := range quietRounds {
		moves, err := l.refresh()
		if err != nil || len(moves) == 0 && round > 0 { // the first round travels with the request to pause
			return err
		}
	}
	return nil
}

// receive counts bytes against the limit of ScanWithin. It is safe for concurrent use.
func (l *listing) receive(bytes int) error {
	if l.maxReceived == 0 {
		return nil
	}
	l.receivedMu.Lock()
	defer l.receivedMu.Unlock()
	if l.received += bytes; l.received > l.maxReceived {
		return backend.Errorf(backend.TooLarge, l.q.Prefix, "reading the keys under this prefix takes more than %d bytes; use a narrower prefix", l.maxReceived)
	}
	return nil
}

// readValue reads a key individually, and counts its size against the limit of ScanWithin.
func (l *listing) readValue(key string) (register.Value, error) {
	v, err := l.Read(key)
	if err == nil {
		err = l.receive(v.Size())
	}
	return v, err
}

// countLive counts the keys that exist or have an intent.
func (l *listing) countLive() (n int) {
	for k := range l.agreed.all {
		if !k.cell.isTombstone() {
			n++
		}
	}
	return n
}

// moved returns the keys that may have changed since they were last read.
func (l *listing) moved() ([]txn.KeyChange, bool, error) {
	var moves []txn.KeyChange
	moved, ok, err := l.movedByInstant()
	if ok && len(moved) == 0 {
		return nil, true, nil
	}
	if err == nil {
		moves, err = l.refresh()
	}
	if errors.Is(err, errUnsettled) || errors.Is(err, ErrTooFewMembers) {
		return nil, false, nil
	}
	if err == nil {
		err = l.readMoved(moves)
	}
	return moves, true, err
}

// Page holds the stamps of a page of keys under a prefix.
type Page struct {
	Stamps map[string]uint64
	// Unresolved lists the keys on which the owners disagree, or whose holder has just ended. They must be read
	// individually.
	Unresolved []string
	// UpTo is the last key that was scanned. Ended means that there are no more.
	UpTo  string
	Ended bool
}

// Stamps returns the stamp of the last change, including deletions, for the next page of keys under a
// prefix.
func Stamps(r Ring, c *txn.Coordinator, prefix, after string) (*Page, error) {
	l := newListing(r, c, Query{Prefix: prefix, After: after})
	if err := l.scan(); err != nil {
		return nil, err
	}
	again, err := l.decideIntents()
	if err != nil {
		return nil, err
	}
	released, err := l.releaseEnded(l.agreed.all)
	if err != nil {
		return nil, err
	}
	p := &Page{Stamps: make(map[string]uint64, l.agreed.len), Unresolved: sorted(l.disputed), UpTo: l.upTo, Ended: l.ended}
	for k := range l.agreed.all {
		if again[k.key] || released[k.key] {
			p.Unresolved = append(p.Unresolved, k.key)
		} else {
			_, p.Stamps[k.key] = l.visibleState(&k.cell)
		}
	}
	return p, nil
}
