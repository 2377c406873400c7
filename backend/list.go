package backend

import (
	"slices"
	"strings"
)

// ListQuery selects the keys under a prefix, in byte order.
type ListQuery struct {
	// Prefix restricts the result to keys that begin with it. The empty prefix matches all keys.
	Prefix string
	// Separator, if not empty, folds all keys that contain it after the prefix into one item per distinct
	// name ending with the separator ("dir/").
	Separator string
	// After restricts the result to names strictly greater than it. It is
	// compared with the folded name, so the last name of one page is the After
	// of the next.
	After string
	// Limit is the maximum number of items. Zero or less means no limit.
	Limit int
	// Bytes is the maximum size of the names and values. The first item is returned even if it is larger. Zero or less
	// means no limit.
	Bytes int
	// Values requests whole entries. Otherwise only names are returned.
	Values bool
}

// ListResult is one page of a listing.
type ListResult struct {
	// Items are sorted by the bytes of their names.
	Items []ListItem
	// More reports that a limit truncated the listing.
	More bool
	// Index is the highest modify index under the prefix, including deletions, among the keys that were
	// read to build this page.
	Index uint64
}

// ListItem is a key or a folded group of keys.
type ListItem struct {
	// Name is the whole key, or the folded name with its separator.
	Name string
	// Folded reports that Name stands for one or more keys that begin with it.
	Folded bool
	// Entry is set if values were requested and the item is not folded.
	Entry *Entry
	// Index is the modify index of a key without an Entry, if the backend knows it without an extra read.
	// Otherwise it is 0.
	Index uint64
}

// Size returns the combined size of the name and the value in bytes.
func (it *ListItem) Size() int {
	if it.Entry == nil {
		return len(it.Name)
	}
	return len(it.Name) + len(it.Entry.Value)
}

// EstimateCount estimates how many items like those in r fit into the given number of value bytes. The result is
// between 1 and most. Iterators use it because they cannot know the size of upcoming values.
func (r *ListResult) EstimateCount(bytes, most int) int {
	size := 0
	for i := range r.Items {
		if e := r.Items[i].Entry; e != nil {
			size += len(e.Value)
		}
	}
	return max(1, min(most, bytes*len(r.Items)/max(1, size)))
}

// Size returns the total size of the names and values in bytes.
func (r *ListResult) Size() int {
	size := 0
	for i := range r.Items {
		size += r.Items[i].Size()
	}
	return size
}

// Truncate ends r before the item that exceeds a limit of ListQuery.Bytes. It is for backends that cannot stop earlier.
func (r *ListResult) Truncate(bytes int) {
	if bytes <= 0 {
		return
	}
	size := 0
	for i := range r.Items {
		size += r.Items[i].Size()
		if size > bytes && i > 0 {
			r.Items, r.More = slices.Delete(r.Items, i, len(r.Items)), true
			return
		}
	}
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
