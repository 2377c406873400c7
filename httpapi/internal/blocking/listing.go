package blocking

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A Listing is the result of a blocking query on a prefix. It is shared and must not be modified.
type Listing struct {
	Body *Body
	// State covers every key under the prefix, including those inside folders.
	State State
	// Shallow covers only the items of Body. It is the state that a query finds if it does not block, because
	// such a query does not read the keys inside folders.
	Shallow State

	// all holds the unfolded keys if the listing can be patched, and is nil otherwise. allSize is their size in bytes.
	all     *backend.ListResult
	allSize int
}

// confirmedAt returns a copy of l for a read that began at the given time, and found no change.
func (l *Listing) confirmedAt(began time.Time) *Listing {
	same := *l
	same.State.Read, same.Shallow.Read = began, began
	return &same
}

// itemOverhead and entryOverhead estimate the memory of a listed key and of its entry, in bytes, apart from the name
// and the value.
const itemOverhead, entryOverhead = 64, 128

// memory estimates the size of the listing and of its encoded body, in bytes.
func (l *Listing) memory() int {
	items, overhead := l.Body.Items, itemOverhead
	if len(items) > 0 && items[0].Entry != nil {
		overhead += entryOverhead
	}
	size := 2 * (l.Body.Size + len(items)*overhead)
	if l.all != nil && l.all.Items[0].Entry == nil { // With values, the body has the same items.
		size += l.allSize + len(l.all.Items)*itemOverhead
	}
	return size
}

// A ListFunc returns a complete listing, or fails.
type ListFunc func(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)

// Read lists q once.
func Read(ctx context.Context, list ListFunc, q backend.ListQuery) (*Listing, error) {
	began := time.Now()
	all, err := listAll(ctx, list, q)
	if err != nil {
		return nil, err
	}
	return newListing(all, q, began), nil
}

// listAll lists every key of q, unfolded and with its modify index.
func listAll(ctx context.Context, list ListFunc, q backend.ListQuery) (*backend.ListResult, error) {
	q.Separator = ""
	all, err := list(ctx, q)
	if err == nil && !q.Values && len(all.Items) > 0 && ModifyIndex(&all.Items[0]) == 0 {
		q.Values = true // This backend reports indexes only together with values.
		return list(ctx, q)
	}
	return all, err
}

// hasUnwantedValues reports whether listAll had to request values that q does not.
func hasUnwantedValues(all *backend.ListResult, q backend.ListQuery) bool {
	return !q.Values && len(all.Items) > 0 && all.Items[0].Entry != nil
}

// newListing returns the listing of q, given the result of listAll.
func newListing(all *backend.ListResult, q backend.ListQuery, began time.Time) *Listing {
	l := &Listing{State: StateOf(all, began)}
	if !hasUnwantedValues(all, q) && len(all.Items) >= minPatched {
		l.all, l.allSize = all, all.Size()
	}
	page := all
	l.Shallow = l.State
	if q.Separator != "" || hasUnwantedValues(all, q) {
		page = foldNames(all, q)
		l.Shallow = StateOf(page, began)
	}
	l.Body = &Body{Items: page.Items, Size: page.Size()}
	return l
}

// foldNames folds a listing of all keys at the separator of q, and drops the values.
func foldNames(all *backend.ListResult, q backend.ListQuery) *backend.ListResult {
	page := &backend.ListResult{Index: all.Index}
	for i := range all.Items {
		it := backend.ListItem{}
		if it.Name, it.Folded = q.Fold(all.Items[i].Name); !it.Folded {
			it.Index = all.Items[i].Index
		}
		if n := len(page.Items); n == 0 || page.Items[n-1].Name != it.Name {
			page.Items = append(page.Items, it)
		}
	}
	return page
}

func sameNames(a, b []backend.ListItem) bool {
	return slices.EqualFunc(a, b, func(a, b backend.ListItem) bool { return a.Name == b.Name })
}

// A Body holds the items of a response, and what the requests that send it share.
type Body struct {
	Items []backend.ListItem
	// Size is the size of the names and values in bytes.
	Size int

	encode  sync.Once
	encoded []byte
	err     error

	mu      sync.Mutex
	senders int
}

// Encoded returns the result of encode, which it calls only once.
func (b *Body) Encoded(encode func() ([]byte, error)) ([]byte, error) {
	b.encode.Do(func() { b.encoded, b.err = encode() })
	return b.encoded, b.err
}

// Hold makes all concurrent senders of the body occupy one of the given slots together, until each has called
// release. It reports false if there is no other sender and no slot is free.
func (b *Body) Hold(slots chan struct{}) (release func(), ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.senders == 0 {
		select {
		case slots <- struct{}{}:
		default:
			return nil, false
		}
	}
	b.senders++
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.senders--; b.senders == 0 {
			<-slots
		}
	}, true
}
