package server

import (
	"context"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/internal/base/keyorder"
)

// A folderFilter reads between minLookAhead and maxLookAhead names at once. The smaller number costs about as much as the
// listing itself.
const minLookAhead, maxLookAhead = 128, 8192

// A folderFilter decides which items of a listing a caller may see. A folder that may hold both readable and denied keys is
// visible only if it has a readable one. The filter looks for those in pages of names that span many folders.
type folderFilter struct {
	view partialView
	q    backend.ListQuery
	// mixed holds the folders in which the rules make some keys readable and others not. It is nil until the first folder.
	mixed map[string]bool

	// names are the readable keys of the last page that may still matter. That page has ended at after, or else at the
	// end of the prefix.
	names []string
	after string
	ended bool
	// limit is the size of the last page, and answered counts the folders that it has decided.
	limit, answered int
}

// visible reports whether an item is a readable key, or a folder that holds one. The items must come in order.
func (f *folderFilter) visible(ctx context.Context, it *backend.ListItem) (bool, error) {
	if it.Folded && f.mixed == nil {
		f.mixed = f.view.rights.MixedFolders(f.q)
	}
	if !it.Folded || !f.mixed[it.Name] {
		return f.view.rights.May(acl.Read, acl.Key, it.Name), nil
	}
	for folder := it.Name; ; {
		for len(f.names) > 0 && f.names[0] < folder {
			f.names = f.names[1:]
		}
		if len(f.names) > 0 || f.ended || f.after > folder && !strings.HasPrefix(f.after, folder) {
			f.answered++
			return len(f.names) > 0 && strings.HasPrefix(f.names[0], folder), nil
		}
		if err := f.readAhead(ctx, folder); err != nil {
			return false, err
		}
	}
}

// readAhead reads the next page that can have a readable key of a folder. Pages grow for as long as they span folders.
func (f *folderFilter) readAhead(ctx context.Context, folder string) error {
	if f.answered > 1 {
		f.limit = min(4*f.limit, maxLookAhead)
	} else {
		f.limit = max(f.limit/4, minLookAhead)
	}
	f.answered = 0
	keys := backend.ListQuery{Prefix: f.q.Prefix, After: max(f.after, f.view.justBefore(folder)), Limit: f.limit}
	if f.ended = !f.view.skipDenied(&keys); f.ended {
		return nil
	}
	page, err := listBounded(ctx, f.view.from, keys, f.view.limits, f.view.bytes)
	if err != nil {
		return err
	}
	for _, it := range page.Items {
		if f.after = it.Name; f.view.rights.May(acl.Read, acl.Key, it.Name) {
			f.names = append(f.names, it.Name)
		}
	}
	f.ended = !page.More || len(page.Items) == 0
	return nil
}

// justBefore returns an After with which a listing skips as much as it can of what precedes a name.
func (v partialView) justBefore(name string) string {
	if last := len(name) - 1; name[last] != 0 && last < v.limits.MaxKeySize {
		return keyorder.JustBefore(name)
	}
	return ""
}
