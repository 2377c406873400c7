package agent

const (
	// nodeFiles is how many file descriptors a node can need apart from HTTP: 512 for the store's tables, 1,152
	// for the mesh, 128 for incoming gossip, and the rest for logs, snapshots and outgoing gossip.
	nodeFiles = 2048
	// minFiles is the limit on open files below which the node warns.
	minFiles = 2 * nodeFiles
	// maxFiles stands in for a higher limit, or for none.
	maxFiles = 1 << 20
	// minConns is the least that a listener needs to keep a reserve.
	minConns = 16
)

// connShares holds how many connections each HTTP listener may have open.
type connShares struct{ api, socket, metrics int }

// shareFiles divides the file descriptors of the process. An embedded node leaves its host half of what HTTP
// would get.
func shareFiles(limit int, place Place) connShares {
	free := max(limit-nodeFiles, limit/4)
	if place == Embedded {
		free /= 2
	}
	s := connShares{socket: max(free/8, minConns), metrics: min(max(free/16, minConns), maxScrapeConns)}
	s.api = max(free-s.socket-s.metrics, minConns)
	return s
}
