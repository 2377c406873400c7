package server

import (
	"context"
	"strings"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
)

// listReadable lists the keys that the caller may read.
func (h *Handler) listReadable(ctx context.Context, from lister, q backend.ListQuery) (*backend.ListResult, error) {
	r, err := callerOf(ctx).rights(ctx)
	switch {
	case err != nil:
		return nil, err
	case r.MayAll(acl.Read, acl.Key, q.Prefix):
		page, err := from.List(ctx, q)
		return page, redactError(ctx, err)
	}
	page, err := partialView{r, from, h.limits(), h.pageBytes(q)}.list(ctx, q)
	return page, redactError(ctx, err)
}

// A partialView lists a prefix of which the caller may read only a part. Its results equal those of a
// backend that holds only the readable keys: the items, More and Index do not depend on any other key. It
// skips the ranges that the rules deny, so their size does not matter either.
//
// A result reflects a single point in time if one read of the backend reaches its end. Otherwise the keys
// after a denied range, and folders with both readable and denied keys, are read a moment later.
type partialView struct {
	rights *acl.Rights
	from   lister
	limits backend.Limits
	// bytes bounds the names and values of a result, and of each read of the backend.
	bytes int
}

func (v partialView) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if err := v.limits.CheckList(q); err != nil {
		return nil, err
	}
	res, size := &backend.ListResult{}, 0
	walk := v.walk
	if _, inTx := v.from.(backend.Tx); inTx {
		walk = v.walkRoots
	}
	err := walk(ctx, q, func(it *backend.ListItem) bool {
		n := len(res.Items)
		if size += it.Size(); n > 0 && (n == q.Limit || size > v.bytes) {
			res.More = true
			return false
		}
		res.Items, res.Index = append(res.Items, *it), max(res.Index, blocking.ModifyIndex(it))
		return true
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// walk calls take with each visible item, in order, until take returns false.
func (v partialView) walk(ctx context.Context, q backend.ListQuery, take func(*backend.ListItem) bool) error {
	roots := v.rights.ReadableRoots(q.Prefix)
	if len(roots) == 0 {
		return nil
	}
	if narrower := commonPrefix(roots); q.Separator == "" && v.limits.CheckPrefix(narrower) == nil {
		q.Prefix = narrower
	}
	if q.Limit > 0 {
		q.Limit++ // One more item shows whether the listing continues.
	}
	folders := folderFilter{view: v, q: q}
	for v.skipDenied(&q) {
		page, err := listBounded(ctx, v.from, q, v.limits, v.bytes)
		if err != nil {
			return err
		}
		for i := range page.Items {
			it := &page.Items[i]
			visible, err := folders.visible(ctx, it)
			if err != nil || visible && !take(it) {
				return err
			}
			q.After = it.Name
		}
		if !page.More || len(page.Items) == 0 {
			break
		}
	}
	return nil
}

// walkRoots is walk for a transaction. It reads the readable roots one by one, so that the keys between
// them cannot make the transaction conflict. The commit validates that the reads are consistent.
func (v partialView) walkRoots(ctx context.Context, q backend.ListQuery, take func(*backend.ListItem) bool) error {
	last, more := q.After, true
	// offer folds a readable key, and passes it on unless its name has been listed.
	offer := func(it *backend.ListItem) bool {
		if name, folded := q.Fold(it.Name); name > last {
			if last = name; folded {
				it = &backend.ListItem{Name: name, Folded: true}
			}
			more = take(it)
		}
		return more
	}
	for _, root := range v.rights.ReadableRoots(q.Prefix) {
		if !more {
			break
		}
		if err := v.walkRoot(ctx, root, q, &last, offer); err != nil {
			return err
		}
	}
	return nil
}

// walkRoot offers the readable keys of a root that follow the name last, until offer returns false.
// It skips the rest of a folder once the folder has been listed.
func (v partialView) walkRoot(ctx context.Context, root acl.Root, q backend.ListQuery, last *string, offer func(*backend.ListItem) bool) error {
	if root.Exact {
		if v.limits.CheckKey(root.Name) != nil || root.Name <= *last {
			return nil
		}
		e, err := v.from.(backend.Tx).Get(ctx, root.Name)
		if e != nil {
			if !q.Values {
				e = nil
			}
			offer(&backend.ListItem{Name: root.Name, Entry: e})
		}
		return err
	}
	if v.limits.CheckPrefix(root.Name) != nil {
		return nil
	}
	keys := backend.ListQuery{Prefix: root.Name, After: *last, Values: q.Values}
	if q.Limit > 0 {
		keys.Limit = q.Limit + 1
	}
	for {
		if folder, folded := q.Fold(*last); folded && strings.HasPrefix(folder, q.Prefix) {
			keys.After = max(keys.After, folder+"\xff")
		}
		if !v.skipDenied(&keys) {
			return nil
		}
		page, err := listBounded(ctx, v.from, keys, v.limits, v.bytes)
		if err != nil {
			return err
		}
		for i := range page.Items {
			it := &page.Items[i]
			if keys.After = it.Name; v.rights.May(acl.Read, acl.Key, it.Name) && !offer(it) {
				return nil
			}
		}
		if !page.More || len(page.Items) == 0 {
			return nil
		}
	}
}

// skipDenied moves q.After to the end of the denied range that it lies in, if any. It reports
// whether a readable key can follow.
func (v partialView) skipDenied(q *backend.ListQuery) bool {
	next, ok := v.rights.NextReadable(max(q.Prefix, q.After+"\x00"))
	if !ok || !strings.HasPrefix(next, q.Prefix) {
		return false
	}
	// After is exclusive and is compared with folded names.
	if name, _ := q.Fold(next); name != q.Prefix {
		q.After = max(q.After, v.justBefore(name))
	}
	return true
}

// listBounded lists the beginning of q: at least one item, and otherwise at most the given number of bytes
// of names and values.
func listBounded(ctx context.Context, from lister, q backend.ListQuery, limits backend.Limits, bytes int) (*backend.ListResult, error) {
	if !stopsAtBytes(from) {
		q = limitToBytes(q, limits, bytes)
	}
	q.Bytes = bytes
	return from.List(ctx, q)
}

// commonPrefix returns the longest valid prefix that the roots share. They must be sorted and not empty.
func commonPrefix(roots []acl.Root) string {
	first, last := roots[0].Name, roots[len(roots)-1].Name
	n := 0
	for n < min(len(first), len(last)) && first[n] == last[n] {
		n++
	}
	return wholeRunes(first[:n])
}

// wholeRunes returns the longest prefix of text that is valid UTF-8.
func wholeRunes(text string) string {
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		if r == utf8.RuneError && size == 1 {
			return text[:i]
		}
		i += size
	}
	return text
}
