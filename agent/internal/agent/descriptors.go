package agent

const (
	// nodeFiles is how many file descriptors a node keeps from HTTP: 512 for the store's tables, 128 for incoming
	// gossip, 64 for mesh handshakes, 256 for mesh connections, and the rest for logs, snapshots and outgoing gossip.
	nodeFiles = 1024
	// maxNodeFiles also covers the 1,088 connections that the mesh can have in the largest rings.
	maxNodeFiles = 2048
	// httpFiles is how many HTTP gets even if the node is then left with less than nodeFiles. Such a limit suits
	// only a small ring, and the store then keeps fewer tables open.
	httpFiles = 768
	// minFiles is the limit on open files below which the node warns.
	minFiles = 4096
	// minConns is the least that a listener needs to keep a reserve.
	minConns = 16
	// maxPostgresConns is eight times the default size of a host's pool.
	maxPostgresConns = 1024
)

// connShares holds how many connections each listener may have open.
type connShares struct{ api, socket, metrics, postgres int }

// withPostgres gives the PostgreSQL socket up to half of the HTTP API's connections.
func (s connShares) withPostgres() connShares {
	s.postgres = min(s.api/2, maxPostgresConns)
	s.api -= s.postgres
	return s
}

// shareFiles divides the file descriptors of the process. An embedded node leaves its host half of what HTTP
// would get.
func shareFiles(limit int, place Place) connShares {
	kept := min(max(limit/4, nodeFiles), maxNodeFiles)
	free := max(limit-kept, min(limit*3/4, httpFiles))
	if place == Embedded {
		free /= 2
	}
	s := connShares{socket: max(free/8, minConns), metrics: min(max(free/16, minConns), maxScrapeConns)}
	s.api = max(free-s.socket-s.metrics, minConns)
	return s
}
