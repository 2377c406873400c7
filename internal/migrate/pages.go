package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/keyorder"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// errStopWalk ends a walk without an error.
var errStopWalk = errors.New("enough")

// walkPages calls take for the items of a query in key order, until take returns an error. It returns the
// number of pages, each of which is a consistent read. Page sizes follow backend.NextPage, and are halved
// if the backend rejects a page as too large.
func walkPages(ctx context.Context, b backend.Backend, timeout time.Duration, q backend.ListQuery, take func(*backend.ListItem) error) (int, error) {
	return walkSkipping(ctx, b, timeout, q, func() string { return "" }, take)
}

// walkSkipping is walkPages for a caller that needs only some keys. After each page, nextWanted returns the first key that
// it still needs, or "" for any.
func walkSkipping(ctx context.Context, b backend.Backend, timeout time.Duration, q backend.ListQuery, nextWanted func() string, take func(*backend.ListItem) error) (int, error) {
	q.Limit = backend.PageSize
	if q.Values {
		q.Limit = backend.FirstPage
	}
	for n := 1; ; {
		page, err := withRetry(ctx, timeout, func(ctx context.Context) (*backend.ListResult, error) { return b.List(ctx, q) }, backend.Conflict)
		if backend.CodeOf(err) == backend.TooLarge && q.Limit > 1 {
			q.Limit /= 2
			continue
		}
		if err != nil {
			return n, fmt.Errorf("list keys after %q: %w", q.After, err)
		}
		page = hostkeys.Hide(page) // Other plugins list the journal.
		for i := range page.Items {
			item := &page.Items[i]
			if item.Name <= q.After {
				return n, fmt.Errorf("list keys after %q: pagination does not advance", q.After)
			}
			q.After = item.Name
			if err := take(item); errors.Is(err, errStopWalk) {
				return n, nil
			} else if err != nil {
				return n, err
			}
		}
		if !page.More || len(page.Items) == 0 {
			return n, nil
		}
		n++
		q.Limit = backend.NextPage(page, q)
		if key := nextWanted(); key != "" && len(key) < b.Limits().MaxKeySize {
			q.After = max(q.After, keyorder.JustBefore(key))
		}
	}
}
