package plugin

import (
	"cmp"
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Ready answers an orchestrator's readiness probe. It returns nil if this copy serves and holds its share of the keys, so
// that a rollout may go on to stop another copy. Otherwise it returns a backend.NotReady error with the reason, or the
// error that kept it from asking the plugin. It does not wait for the copy to become ready.
//
// A copy that has been ready stays so while it reaches a quorum, whatever happens to the others.
func (c *Client) Ready(ctx context.Context) error {
	status, err := c.Status(ctx)
	if err != nil || status.Ready() {
		return err
	}
	return backend.Errorf(backend.NotReady, "", "%s", cmp.Or(status.NotReady, status.Reason, "the node is "+status.State))
}
