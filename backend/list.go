package backend

import (
	"context"
	"strings"
)

// ListQuery asks for the keys under a prefix, in byte order.
type ListQuery struct {
	// Prefix restricts the result to keys that begin with it; empty is all keys.
	Prefix string
	// Separator, when not empty, folds every key that has it after the prefix
	// into one item that ends with the separator ("dir/").
	Separator string
	// After restricts the result to names strictly greater than it. It is
	// compared with the folded name, so the last name of one page is the After
	// of the next.
	After string
	// Limit is the largest number of items; 0 or less is all of them.
	Limit int
	// Values asks for whole entries; otherwise only names are returned.
	Values bool
}

// ListResult is one page of a listing.
type ListResult struct {
	// Items are sorted by the bytes of their names.
	Items []ListItem
	// More reports that the limit cut the listing short.
	More bool
	// Index is the newest modify index met under the prefix, deletes included,
	// among what had to be read for this page.
	Index uint64
}

// ListItem is a key or a folded group of keys.
type ListItem struct {
	// Name is the whole key, or the folded name with its separator.
	Name string
	// Folded reports that Name stands for one or more keys that begin with it.
	Folded bool
	// Entry is the entry of the key, when values were asked for and the item is
	// not folded.
	Entry *Entry
	// Index is the modify index of a key without Entry, where the backend knows it
	// without reading more; else 0.
	Index uint64
}

// Size is how many bytes the name and the value have.
func (it *ListItem) Size() int {
	if it.Entry == nil {
		return len(it.Name)
	}
	return len(it.Name) + len(it.Entry.Value)
}

// A BoundedLister lists what fits in so many bytes, in one go.
type BoundedLister interface {
	// ListWithin is Backend's List, and also ends before the names and values would have more
	// than so many bytes together. It has one item at least if there is any.
	ListWithin(ctx context.Context, q ListQuery, bytes int) (*ListResult, error)
}

// A StreamLister lists any number of keys in constant memory. It costs what Instant does, so it
// is for listings that are too long for List.
type StreamLister interface {
	// ListStream calls do with the keys that were under a prefix at one instant of the call.
	ListStream(ctx context.Context, prefix string, values bool, do func(ListWalk) error) error
}

// A ListWalk calls take with each key, in order, until that returns an error. The item is take's
// until that returns; its name and entry stay. A walk may be called again, within the call of do.
type ListWalk func(take func(*ListItem) error) (ListWalked, error)

// ListWalked is what a walk has met.
type ListWalked struct {
	// Index is that of ListResult.
	Index uint64
	// UnderWay reports that changes were under way at the instant. Each is there as a whole or
	// not at all, but other readers may have seen them in another order. Else the listing is
	// linearizable, as those of List are.
	UnderWay bool
}

// Fitting returns how many items have values of so many bytes together, if these are
// like those of r: 1 to most. It is for walks, which do not know how large the values
// are that come.
func (r *ListResult) Fitting(bytes, most int) int {
	size := 0
	for i := range r.Items {
		if e := r.Items[i].Entry; e != nil {
			size += len(e.Value)
		}
	}
	return max(1, min(most, bytes*len(r.Items)/max(1, size)))
}

// Size is how many bytes the names and values have together.
func (r *ListResult) Size() int {
	size := 0
	for i := range r.Items {
		size += r.Items[i].Size()
	}
	return size
}

// Names returns the names of all items.
func (r *ListResult) Names() []string {
	names := make([]string, len(r.Items))
	for i := range r.Items {
		names[i] = r.Items[i].Name
	}
	return names
}

// Fold returns the name under which key is listed: the key itself, or the part
// up to and including the first separator after the prefix.
func (q *ListQuery) Fold(key string) (name string, folded bool) {
	if q.Separator == "" || len(key) < len(q.Prefix) {
		return key, false
	}
	i := strings.Index(key[len(q.Prefix):], q.Separator)
	if i < 0 {
		return key, false
	}
	return key[:len(q.Prefix)+i+len(q.Separator)], true
}
