package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// auditErrorInterval is the minimum time between two log lines about a failure to write the audit log.
const auditErrorInterval = time.Minute

// audit is the audit log. It records who changed what through the HTTP API, as one line of JSON per change,
// without values.
type audit struct {
	log hclog.Logger

	mu        sync.Mutex
	path      string
	file      *os.File    // nil if disabled
	info      os.FileInfo // identifies file
	lastError time.Time
}

// open directs the log to the file at path, or disables it if path is empty.
func (a *audit) open(path string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.openLocked(path)
}

// openLocked is open for a caller that holds mu. If it cannot open the file, the current one stays in use.
func (a *audit) openLocked(path string) error {
	var file *os.File
	var info os.FileInfo
	if path != "" {
		var err error
		if file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
			return fmt.Errorf("audit_log: %w", err)
		}
		if info, err = file.Stat(); err != nil {
			file.Close() // never written
			return fmt.Errorf("audit_log: %w", err)
		}
	}
	before := a.file
	a.path, a.file, a.info = path, file, info
	if before != nil {
		return before.Close()
	}
	return nil
}

// record appends one change to the log. If the file has been renamed or deleted, record first starts a new
// one. Rotation therefore needs no signal, which a plugin or an embedded node would not receive.
func (a *audit) record(c httpapi.Change) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.file == nil {
		return
	}
	var reopenErr error
	if info, err := os.Stat(a.path); err != nil || !os.SameFile(info, a.info) {
		reopenErr = a.openLocked(a.path)
	}
	c.Time = c.Time.UTC()
	line, err := json.Marshal(c)
	if err == nil {
		_, err = a.file.Write(append(line, '\n'))
	}
	switch {
	case err != nil:
		a.logError("failed to write the audit log; entries are being lost", err)
	case reopenErr != nil:
		a.logError("failed to reopen the audit log; keeping the current file", reopenErr)
	}
}

// logError logs at most one error per auditErrorInterval. The caller holds mu.
func (a *audit) logError(msg string, err error) {
	if time.Since(a.lastError) > auditErrorInterval {
		a.lastError = time.Now()
		a.log.Error(msg, "file", a.path, "error", err)
	}
}
