package backend

import (
	"context"
	"iter"
)

const (
	// PageSize is the maximum number of items that an iterator fetches at a time. FirstPage is the number
	// of entries with values that it fetches before it knows their size.
	PageSize  = 1000
	FirstPage = 16
	// PageBytes is the maximum size of the names and values in one page, unless it has only one item.
	PageBytes = 8 << 20
)

// Items iterates over every entry under prefix in byte order. It fetches pages of up to PageBytes lazily.
// Each page is an atomic snapshot, but the iteration as a whole is not. The iteration stops after an error.
func Items(ctx context.Context, b Backend, prefix string) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		walk(ctx, b, ListQuery{Prefix: prefix, Limit: FirstPage, Values: true}, func(it *ListItem, err error) bool {
			if err != nil {
				return yield(nil, err)
			}
			return yield(it.Entry, nil)
		})
	}
}

// Keys yields every key under prefix in byte order, as Items does.
func Keys(ctx context.Context, b Backend, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		walk(ctx, b, ListQuery{Prefix: prefix, Limit: PageSize}, func(it *ListItem, err error) bool {
			if err != nil {
				return yield("", err)
			}
			return yield(it.Name, nil)
		})
	}
}

// Values yields every value under prefix in the order of the keys, as Items does.
func Values(ctx context.Context, b Backend, prefix string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for e, err := range Items(ctx, b, prefix) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(e.Value, nil) {
				return
			}
		}
	}
}

// GetOr returns the value of key, or fallback if the key does not exist.
func GetOr(ctx context.Context, b Backend, key string, fallback []byte) ([]byte, error) {
	e, err := b.Get(ctx, key, GetOptions{})
	switch {
	case err != nil:
		return nil, err
	case e == nil:
		return fallback, nil
	}
	return e.Value, nil
}

// NextPage returns the limit for the page that follows page, which was fetched with q. It aims at
// PageBytes, assuming items of similar size, but never exceeds PageSize or twice the previous limit. Only
// ListQuery.Bytes bounds a page, but this limit saves the store from reading much more than it returns.
func NextPage(page *ListResult, q ListQuery) int {
	return min(page.EstimateCount(PageBytes, PageSize), 2*q.Limit)
}

func walk(ctx context.Context, b Backend, q ListQuery, yield func(*ListItem, error) bool) {
	q.Bytes = PageBytes
	for {
		page, err := b.List(ctx, q)
		if err != nil {
			yield(nil, err)
			return
		}
		for i := range page.Items {
			if !yield(&page.Items[i], nil) {
				return
			}
		}
		if !page.More || len(page.Items) == 0 {
			return
		}
		q.After = page.Items[len(page.Items)-1].Name
		q.Limit = NextPage(page, q)
	}
}
