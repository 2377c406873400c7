package httpapi

import (
	"context"
	"net/http"
	"net/url"
)

// DeleteTree deletes every key under a prefix with DELETE /v1/kv/PREFIX?recurse. The
// empty prefix is that of all keys. A large tree goes key by key, on a full disk also one
// with large values: an error may leave a part of it deleted, and is UnknownOutcome then.
func (c *Client) DeleteTree(ctx context.Context, prefix string) error {
	_, err := c.change(ctx, call{
		method: http.MethodDelete, path: "/v1/kv/" + prefix, key: prefix, query: url.Values{"recurse": {""}},
		doubt: "delete again to finish",
	})
	return err
}
