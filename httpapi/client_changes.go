package httpapi

import (
	"context"
	"math"
	"net/http"
	"net/url"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

var _ backend.ChangeFeed = (*Client)(nil)

// Changes reports changed keys with GET /v1/chord/changes. It omits the keys that the client's token may not
// read, and fails with Unauthorized if the token may read none under the prefix. It fails with Unsupported if
// the agent runs a version without the change feed.
//
// If the agent stops or cannot be reached, Changes fails with NotReady. The same cursor then works with a
// client for any other agent of the ring. Calls that wait share the connection limit of Watch, and fail with
// NotReady beyond it. In the queue for a connection, they would not notice a change.
func (c *Client) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	// Only the agent knows its key size limit, but it would reject a huge cursor as an oversized header.
	if err := (backend.Limits{MaxKeySize: math.MaxInt}).CheckChanges(q); err != nil {
		return nil, err
	}
	spec := call{method: http.MethodGet, path: "/v1/chord/changes", key: q.Prefix, query: url.Values{"prefix": {q.Prefix}}}
	if q.Cursor != "" {
		spec.query.Set("cursor", string(q.Cursor))
		spec.query.Set("wait", q.Wait.String())
		spec.wait, spec.longRunning = q.Wait, q.Wait > 0
	}
	if spec.longRunning {
		if err := c.waits.Enter(q.Prefix, maxWatching); err != nil {
			return nil, err
		}
		defer c.waits.Leave()
	}
	var got wire.Changes
	start := time.Now()
	err := c.fetchJSON(ctx, spec, &got)
	switch {
	case backend.CodeOf(err) == backend.Internal && c.lacksChangeFeed(ctx):
		return nil, backend.Errorf(backend.Unsupported, "", "the agent at %s runs a version that has no change feed; upgrade all members of its ring", c.describeAddr())
	case err != nil:
		return nil, err
	case got.Cursor == "":
		return nil, backend.Errorf(backend.Internal, q.Prefix, "%s returned no cursor, so it is not a chord-plugin agent; check "+addrSettings, c.describeAddr())
	case len(got.Keys) == 0:
		got.Keys = nil
		if spec.longRunning && !got.More && time.Since(start) < q.Wait {
			sitOutDeadline(ctx, start)
		}
	}
	return &backend.ChangesResult{Keys: got.Keys, Cursor: got.Cursor, More: got.More}, nil
}

// lacksChangeFeed reports whether the server is an agent without the change feed. Such an agent answers 404,
// as a different kind of server would. The cached limits may be those of another agent behind the same
// address, so they are not used.
func (c *Client) lacksChangeFeed(ctx context.Context) bool {
	var limits wire.Limits
	err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/chord/limits"}, &limits)
	return err == nil && limits.MaxKeySize > 0 && !limits.Capabilities.Has(backend.CanReportChanges)
}
