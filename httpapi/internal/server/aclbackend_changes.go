package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

var _ backend.ChangeFeed = aclBackend{}

// Changes reports the changes to the keys that the caller may read when the call ends. It denies a caller
// that may read nothing under the prefix, without asking the backend.
//
// The cursors are the backend's own, which count hidden writes too. A handler must seal a cursor before it
// sends it to a caller that may not read every key.
func (g aclBackend) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if err := g.Limits().CheckChanges(q); err != nil {
		return nil, err
	}
	if !g.h.capabilities.Has(backend.CanReportChanges) {
		return nil, backend.Errorf(backend.Unsupported, "", "the backend of this agent has no change feed; use a blocking query instead")
	}
	r, err := rightsUnder(ctx, q.Prefix)
	if err != nil {
		return nil, err
	}
	if r.MayAll(acl.Read, acl.Key, "") {
		got, err := g.inner.(backend.ChangeFeed).Changes(ctx, q)
		if err != nil {
			return nil, err
		}
		if r, err = rightsUnder(ctx, q.Prefix); err != nil {
			return nil, err
		}
		if r.MayAll(acl.Read, acl.Key, "") {
			return got, nil
		}
		// The token lost rights during the call, so ask again for what it may read now.
		q.Wait = 0
	}
	return g.readableChanges(ctx, q)
}

// readableChanges is Changes for a caller that may not read every key. Hidden changes end the backend's wait
// and fill its pages, even if they are outside the prefix. So readableChanges keeps calling the backend until
// it has a complete result, and either a readable key or no time left to wait.
//
// It sets More in only two cases: more readable keys have changed than a result may hold, or the backlog
// takes so long that the call would time out and the caller would never get ahead.
func (g aclBackend) readableChanges(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	waitEnd := time.Now().Add(q.Wait)
	deadline, bounded := ctx.Deadline()
	pageEnd := waitEnd.Add(deadline.Sub(waitEnd) / 2)
	first := q.Cursor == ""
	var keys []string
	for {
		page, err := g.inner.(backend.ChangeFeed).Changes(ctx, q)
		if err != nil {
			return nil, redactChangesError(ctx, q.Prefix, err)
		}
		r, err := rightsUnder(ctx, q.Prefix)
		if err != nil {
			return nil, err
		}
		hidden := func(key string) bool { return !r.May(acl.Read, acl.Key, key) }
		keys = slices.DeleteFunc(keys, hidden)
		merged := slices.DeleteFunc(slices.Concat(keys, page.Keys), hidden)
		slices.Sort(merged)
		if merged = slices.Compact(merged); len(merged) > backend.MaxChangedKeys || len(merged) > len(keys) && sizeOf(keys) > maxChangedBytes {
			return &backend.ChangesResult{Keys: keys, Cursor: q.Cursor, More: true}, nil
		}
		if err := callerOf(ctx).holdKeys(merged); err != nil {
			return nil, err
		}
		keys, q.Cursor, q.Wait = merged, page.Cursor, 0
		if len(keys) == 0 && !first {
			q.Wait = max(time.Until(waitEnd), 0)
		}
		if !page.More && q.Wait == 0 || page.More && bounded && time.Now().After(pageEnd) {
			return &backend.ChangesResult{Keys: keys, Cursor: q.Cursor, More: page.More}, nil
		}
	}
}

// maxChangedBytes is the size of the names above which readableChanges adds no further page to a result.
const maxChangedBytes = 1 << 20

// holdKeys charges a result of the change feed three times: for the keys, the encoder's buffer and the body.
func (c *caller) holdKeys(keys []string) error { return c.holdResponse(3 * sizeOf(keys)) }

func sizeOf(keys []string) (bytes int) {
	for _, key := range keys {
		bytes += len(key)
	}
	return bytes
}

// rightsUnder returns the caller's current rights, or an error if they cover no key under prefix.
func rightsUnder(ctx context.Context, prefix string) (*acl.Rights, error) {
	r, err := callerOf(ctx).rights(ctx)
	if err == nil && !r.MaySome(prefix) {
		err = permissionError(r, acl.Read, acl.Key, prefix, fmt.Sprintf(" on any key under %q", wire.Clip(prefix, wire.MaxEchoedName)))
	}
	return r, err
}

// redactChangesError is like redactError, but keeps an error that concerns the prefix itself.
func redactChangesError(ctx context.Context, prefix string, err error) error {
	if e, ok := errors.AsType[*backend.Error](err); ok && e.Key == prefix {
		return err
	}
	return redactError(ctx, err)
}
