package agent

import (
	"github.com/hashicorp/go-hclog"
)

// Open starts the node that c describes, with its metrics port and its snapshot schedule. version is
// advertised to other nodes for display.
func Open(c *Config, logger hclog.Logger, m *Metrics, version string) (*Node, error) {
	saver, err := c.newSnapshotSaver(logger.Named("snapshot"))
	if err != nil {
		return nil, err
	}
	n, err := openNode(c, logger, m, version)
	if err != nil {
		return nil, err
	}
	n.scheduleSnapshots(saver)
	n.started.Store(true)
	return n, nil
}
