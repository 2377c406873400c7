package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// auditErrorInterval is the minimum time between two log lines about a failure to write the audit log.
const auditErrorInterval = time.Minute

// auditProblemTime is how long status keeps reporting lost entries once the log can be written again.
const auditProblemTime = time.Hour

// auditStallTime is how long a write may take before further entries are dropped instead of waiting for it.
const auditStallTime = 5 * time.Second

var errAuditStalled = fmt.Errorf("a write has taken more than %v", auditStallTime)

// audit is the audit log. It records who changed what through the HTTP API, as one line of JSON per change,
// without values.
type audit struct {
	log hclog.Logger

	mu        sync.Mutex
	path      string
	file      *os.File    // nil if disabled
	info      os.FileInfo // identifies file
	lastError time.Time
	// torn is set while the file ends with a partial line.
	torn bool

	// writing is when the current write began, or nil.
	writing atomic.Pointer[time.Time]

	// gapMu guards the gap and the changes of loss. It is never held during I/O.
	gapMu sync.Mutex
	// gap counts the lost entries that no line reports yet, and gapStart is the time of the first.
	gap      int
	gapStart time.Time

	// loss is nil until an entry is lost. Reading it needs no lock, because mu is held while a disk stalls.
	loss atomic.Pointer[auditLoss]
	// enabled mirrors file, for the same reason.
	enabled atomic.Bool
}

// auditLoss describes the entries that could not be written since the node started.
type auditLoss struct {
	entries uint64
	cause   error
	// ended is when a write succeeded again, or zero.
	ended time.Time
}

// open directs the log to the file at path, or disables it if path is empty.
func (a *audit) open(path string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.openLocked(path)
}

// auditStdout is the path of standard output, which cannot be opened again if it is a socket, as under systemd.
const auditStdout = "/dev/stdout"

// openLocked is open for a caller that holds mu. If it cannot open the file, the current one stays in use.
func (a *audit) openLocked(path string) error {
	var file *os.File
	var info os.FileInfo
	if path != "" {
		var err error
		if path == auditStdout {
			file = os.Stdout
		} else if file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
			return fmt.Errorf("audit_log: %w", err)
		}
		if info, err = file.Stat(); err != nil {
			file.Close() // never written
			return fmt.Errorf("audit_log: %w", err)
		}
	}
	before := a.file
	a.path, a.file, a.info = path, file, info
	a.torn = file != nil && endsMidLine(path, info.Size())
	a.enabled.Store(file != nil)
	if before != nil && before != os.Stdout {
		return before.Close()
	}
	return nil
}

// endsMidLine reports whether a file is known to end with a partial line, as it may after a crash.
func endsMidLine(path string, size int64) bool {
	if size == 0 {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	var last [1]byte
	_, err = file.ReadAt(last[:], size-1)
	return err == nil && last[0] != '\n'
}

// record appends one change to the log. If the file has been renamed or deleted, record first starts a new
// one. Rotation therefore needs no signal, which a plugin or an embedded node would not receive.
func (a *audit) record(c httpapi.Change) {
	c.Time = c.Time.UTC()
	if began := a.writing.Load(); began != nil && time.Since(*began) > auditStallTime {
		a.count(c.Time, 0, errAuditStalled)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.file == nil {
		return
	}
	a.writing.Store(new(time.Now()))
	defer a.writing.Store(nil)
	var reopenErr error
	if info, err := os.Stat(a.path); err != nil || !os.SameFile(info, a.info) {
		reopenErr = a.openLocked(a.path)
	}
	a.gapMu.Lock()
	gap, gapStart := a.gap, a.gapStart
	a.gapMu.Unlock()
	err := a.write(c, gap, gapStart)
	a.count(c.Time, gap, err)
	switch {
	case err != nil:
		a.logError("failed to write the audit log; entries are being lost", err)
	case reopenErr != nil:
		a.logError("failed to reopen the audit log; keeping the current file", reopenErr)
	}
}

// write appends an entry, after one that marks the gap if earlier entries were lost. The caller holds mu.
func (a *audit) write(c httpapi.Change, gap int, gapStart time.Time) error {
	var text bytes.Buffer
	if a.torn {
		text.WriteByte('\n')
	}
	lines := json.NewEncoder(printable.NewWriter(&text))
	if gap > 0 {
		if err := lines.Encode(httpapi.Change{Time: gapStart, What: "entries lost", Options: fmt.Sprintf("count=%d", gap)}); err != nil {
			return err
		}
	}
	if err := lines.Encode(c); err != nil {
		return err
	}
	n, err := a.file.Write(text.Bytes())
	if err == nil || n > 0 && !a.undo(n) {
		a.torn = text.Bytes()[n-1] != '\n'
	}
	return err
}

// undo removes the n bytes of a partial write, at which a JSON parser would stop. It fails if the file is
// append-only, or if another process has written to it since.
func (a *audit) undo(n int) bool {
	end, seekErr := a.file.Seek(0, io.SeekCurrent)
	info, statErr := a.file.Stat()
	return seekErr == nil && statErr == nil && info.Size() == end && a.file.Truncate(end-int64(n)) == nil
}

// count records the outcome of writing the entry with the given time, after a line that reports lost ones.
func (a *audit) count(at time.Time, reported int, err error) {
	a.gapMu.Lock()
	defer a.gapMu.Unlock()
	switch {
	case err != nil:
		if a.gap++; a.gap == 1 {
			a.gapStart = at
		}
		a.loss.Store(&auditLoss{entries: a.lost() + 1, cause: err})
	case a.gap > 0:
		loss := *a.loss.Load()
		a.gap, loss.ended = a.gap-reported, time.Now()
		a.loss.Store(&loss)
	}
}

// lost returns the number of entries that could not be written.
func (a *audit) lost() uint64 {
	if loss := a.loss.Load(); loss != nil {
		return loss.entries
	}
	return 0
}

// problem describes a current or recent loss of entries, or returns "".
func (a *audit) problem(now time.Time) string {
	switch loss := a.loss.Load(); {
	case loss == nil, !a.enabled.Load():
	case loss.ended.IsZero():
		return fmt.Sprintf("the audit log is losing entries, %d so far: %v. Free space on its disk, or repair it", loss.entries, loss.cause)
	case now.Sub(loss.ended) < auditProblemTime:
		return fmt.Sprintf(`the audit log works again, but has lost entries, %d in all: %v. Search it for "entries lost" to find the gaps`, loss.entries, loss.cause)
	}
	return ""
}

// logError logs at most one error per auditErrorInterval. The caller holds mu.
func (a *audit) logError(msg string, err error) {
	if time.Since(a.lastError) > auditErrorInterval {
		a.lastError = time.Now()
		a.log.Error(msg, "file", a.path, "error", err)
	}
}
