package pgsocket

import (
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Before 2.7.2, OpenBao begins the transaction of an external plugin with the context of one gRPC call. When that call
// returns, database/sql drops the connection, and the plugin's next step fails. The agent cannot prevent that, but sees a
// transaction end just after its start, without a statement. A client that hangs up seldom hits that moment.

const (
	// pluginDropTime tells such a transaction from a long encryption, which sends no statement either.
	pluginDropTime = 10 * time.Millisecond
	// pluginFailures is the number of those in a row, without any other hang-up between them, that shows such a plugin.
	pluginFailures = 5
	// pluginWarningTime is how long status then reports it.
	pluginWarningTime = time.Hour
)

var pluginTransactions = problem.ServerPluginTransactions.New("OpenBao drops transactions right after their start, as it does " +
	`for each transaction of an external plugin on storage "postgresql". Their requests fail with "transaction has already ` +
	`been committed or rolled back". If they do, upgrade OpenBao to 2.7.2 or newer`)

// A pluginDetector recognizes the failing transactions of an external plugin. It is safe for concurrent use.
type pluginDetector struct {
	mu    sync.Mutex
	inRow int
	// seen is when the last failure was recognized.
	seen time.Time
}

// noteEmptyDrop records a transaction that was dropped before its first statement, and reports whether a warning begins.
func (d *pluginDetector) noteEmptyDrop() (begins bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inRow++
	if d.inRow < pluginFailures {
		return false
	}
	begins = time.Since(d.seen) > pluginWarningTime
	d.seen = time.Now()
	return begins
}

// noteHangUp records that the host has given up at any other moment.
func (d *pluginDetector) noteHangUp() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inRow = 0
}

func (d *pluginDetector) warnings() []problem.Problem {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.seen) > pluginWarningTime {
		return nil
	}
	return []problem.Problem{pluginTransactions}
}

// noteCancel records a request to cancel a statement of a connection.
func (s *Server) noteCancel(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.host != nil {
		c.host.plugins.noteHangUp()
	}
}

// noteDroppedTx records the transaction of a connection that has ended.
func (c *conn) noteDroppedTx() {
	if c.txUsed || time.Since(c.txBegan) > pluginDropTime {
		c.host.plugins.noteHangUp()
	} else if c.host.plugins.noteEmptyDrop() {
		c.s.cfg.Log.Warn(pluginTransactions.Message)
	}
}
