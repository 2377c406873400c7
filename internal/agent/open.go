package agent

import (
	"github.com/hashicorp/go-hclog"
)

// Open starts the node that c describes, with its metrics port and its snapshot schedule. version is
// advertised to other nodes for display.
func Open(c *Config, logger hclog.Logger, m *Metrics, version string) (*Node, error) {
	// Whatever a wrong setting can make fail comes first, before the node joins a ring.
	saver, err := c.newSnapshotSaver(logger.Named("snapshot"))
	if err != nil {
		return nil, err
	}
	port, err := c.listenMetrics()
	if err != nil {
		return nil, err
	}
	n, err := openNode(c, logger, m, version)
	if err != nil {
		if port != nil {
			port.Close() // the first error takes precedence
		}
		return nil, err
	}
	n.metrics = m
	n.scheduleSnapshots(saver)
	if port != nil {
		n.serveMetrics(port, c.httpCertificate)
	}
	return n, nil
}
