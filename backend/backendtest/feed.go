package backendtest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxChangesCalls is the number of calls within which a feed must become complete, or start to wait, once
// nothing changes.
const maxChangesCalls = 100

// cursorSyntax is the syntax of a backend.Cursor.
var cursorSyntax = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]*$`)

// A feed is a reader's position in the change feed of a prefix. A copy is an independent reader.
type feed struct {
	c      *check
	b      backend.Backend
	prefix string
	cursor backend.Cursor
}

// feed returns a feed of prefix that starts now.
func (c *check) feed(prefix string) *feed {
	c.Helper()
	return c.feedOf(c.b, prefix)
}

// feedOf is like feed, for any backend. It waits while a backend that was just opened has no feed yet.
func (c *check) feedOf(b backend.Backend, prefix string) *feed {
	c.Helper()
	f := &feed{c: c, b: b, prefix: prefix}
	var err error
	c.eventually("the backend has a change feed", func() bool {
		_, err = f.next(c.ctx, 0)
		return backend.CodeOf(err) != backend.Unsupported
	})
	require.NoError(c, err)
	return f
}

// next calls Changes once, and advances the cursor.
func (f *feed) next(ctx context.Context, wait time.Duration) (*backend.ChangesResult, error) {
	res, err := checkedChanges(ctx, f.b, backend.ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Wait: wait})
	if err == nil {
		f.cursor = res.Cursor
	}
	return res, err
}

// drain calls Changes until a result is complete, and returns the keys that were reported.
func (f *feed) drain() map[string]bool {
	f.c.Helper()
	reported := map[string]bool{}
	for range maxChangesCalls {
		res, err := f.next(f.c.ctx, 0)
		require.NoError(f.c, err)
		for _, key := range res.Keys {
			reported[key] = true
		}
		if !res.More {
			return reported
		}
	}
	f.c.Fatalf("no result of %d was complete, although nothing changed", maxChangesCalls)
	return nil
}

// reports requires that the feed reports the named keys by its next complete result.
func (f *feed) reports(after string, names ...string) {
	f.c.Helper()
	reported := f.drain()
	for _, name := range names {
		require.True(f.c, reported[f.c.key(name)], "the feed of %q does not report %q after: %s", f.prefix, name, after)
	}
}

// awaitKey calls Changes in the background, with the longest wait, until it reports key or fails. The feed
// must not be used until the outcome has been received.
func (f *feed) awaitKey(ctx context.Context, key string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		for range maxChangesCalls {
			if res, err := f.next(ctx, backend.MaxChangesWait); err != nil || slices.Contains(res.Keys, key) {
				ended <- err
				return
			}
		}
		ended <- fmt.Errorf("the feed of %q returned %d times without waiting for a change", f.prefix, maxChangesCalls)
	}()
	return ended
}

// changesOutcome is what a call of Changes returned.
type changesOutcome struct {
	*backend.ChangesResult
	err error
}

// changesAsync calls Changes once, in the background.
func (c *check) changesAsync(q backend.ChangesQuery) <-chan changesOutcome {
	ended := make(chan changesOutcome, 1)
	go func() {
		res, err := checkedChanges(c.ctx, c.b, q)
		ended <- changesOutcome{res, err}
	}()
	return ended
}

// checkedChanges calls Changes, and fails if the result is malformed.
func checkedChanges(ctx context.Context, b backend.Backend, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	res, err := b.(backend.ChangeFeed).Changes(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case len(res.Cursor) > backend.MaxCursorSize || !cursorSyntax.MatchString(string(res.Cursor)):
		return nil, fmt.Errorf("the cursor %q is malformed", res.Cursor)
	case len(res.Keys) > backend.MaxChangedKeys:
		return nil, fmt.Errorf("a result has %d keys, but the limit is %d", len(res.Keys), backend.MaxChangedKeys)
	}
	for i, key := range res.Keys {
		if !strings.HasPrefix(key, q.Prefix) {
			return nil, fmt.Errorf("the feed of %q reports %q", q.Prefix, key)
		}
		if i > 0 && key <= res.Keys[i-1] {
			return nil, fmt.Errorf("the feed reports %q after %q", key, res.Keys[i-1])
		}
	}
	return res, nil
}
