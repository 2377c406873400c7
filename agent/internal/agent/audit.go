package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// auditStdout is the path of standard output, which cannot be opened again if it is a socket, as under systemd.
const auditStdout = "/dev/stdout"

// audit is the audit log. It records who changed what through the HTTP API, as one line of JSON per change,
// without values.
type audit struct {
	log hclog.Logger
	// path is the setting, or nil while the log is disabled.
	path    atomic.Pointer[string]
	backlog backlog
	losses  lossCounter
	// openError says why the last attempt to open the file failed, or is nil.
	openError atomic.Pointer[error]

	// The remaining fields belong to the functions that the backlog runs.
	file *os.File
	info os.FileInfo // identifies file
	// torn is set while the file ends with a partial line.
	torn bool
}

// open directs the log to the file at path, or disables it if path is empty. A failure shows in status.
func (a *audit) open(path string) {
	if path == "" {
		a.path.Store(nil)
		_ = a.backlog.submit(a.closeFile) // otherwise the garbage collector closes it
		return
	}
	a.path.Store(&path)
	_ = a.backlog.submit(func() { _ = a.follow(path) }) // each entry tries again
}

// retryOpen ends a failure to open the file without waiting for the next entry. It adds nothing to a backlog that hangs.
func (a *audit) retryOpen() {
	if a.openError.Load() == nil || a.backlog.blocked(time.Now()) {
		return
	}
	_ = a.backlog.submit(func() {
		if path := a.path.Load(); path != nil {
			_ = a.follow(*path) // It records the error.
		}
	})
}

// close disables the log, and waits briefly for the queued entries.
func (a *audit) close() {
	a.open("")
	if !a.backlog.flush() {
		a.log.Error("the audit log is blocked; stopping without its last entries")
	}
}

// follow opens the file at path, unless it is open already. If that fails, the current file stays in use. Rotation
// therefore needs no signal, which a plugin or an embedded node would not receive.
func (a *audit) follow(path string) error {
	info, err := os.Stat(path)
	if err != nil || !os.SameFile(info, a.info) {
		err = a.openFile(path)
	}
	if err == nil {
		a.openError.Store(nil)
		return nil
	}
	err = RedactError(explainOpen(err, path))
	a.openError.Store(&err)
	return err
}

func (a *audit) openFile(path string) (err error) {
	file := os.Stdout
	if path != auditStdout {
		file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	}
	if err != nil {
		return err
	}
	a.closeFile()
	a.file = file
	a.info, err = file.Stat()
	a.torn = err == nil && endsMidLine(path, a.info.Size())
	return err
}

func (a *audit) closeFile() {
	file := a.file
	a.file, a.info = nil, nil
	if file == nil || file == os.Stdout {
		return
	}
	if err := file.Close(); err != nil {
		a.log.Error("failed to close the audit log; its last entries may be lost", "error", err)
	}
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

// record appends one change to the log.
func (a *audit) record(c httpapi.Change) {
	path := a.path.Load()
	if path == nil {
		return
	}
	c.Time = c.Time.UTC()
	a.backlog.awaitRoom()
	if err := a.backlog.submit(func() { a.append(*path, c) }); err != nil {
		a.losses.add(c.Time, err)
	}
}

// append writes an entry to the file at path, or counts it as lost.
func (a *audit) append(path string, c httpapi.Change) {
	if err := a.follow(path); a.file == nil {
		a.losses.add(c.Time, err)
		return
	}
	loss := a.losses.get()
	if err := a.write(c, loss.gap, loss.gapStart); err != nil {
		a.losses.add(c.Time, err)
		return
	}
	a.losses.endGap(loss.gap)
}

// write appends an entry, after one that marks the gap if earlier entries were lost.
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

// diagnose describes a current failure or a recent loss of entries.
func (a *audit) diagnose(now time.Time) (all []problem.Problem) {
	if a.path.Load() == nil {
		return nil
	}
	const remedy = "Check its volume, or the program that reads it"
	switch loss, openError := a.losses.get(), a.openError.Load(); {
	case loss.gap > 0:
		all = append(all, problem.AuditLogFailing.New("the audit log is losing entries, %d so far: %v. %s",
			loss.total, loss.cause, remedy))
	case a.backlog.blocked(now):
		all = append(all, problem.AuditLogFailing.New("the audit log has been blocked for more than %v. %s", blockedAfter, remedy))
	case openError != nil:
		all = append(all, problem.AuditLogFailing.New("the audit log cannot be opened: %v. "+
			"Correct audit_log or its directory; each entry tries again", *openError))
	case loss.recent(now):
		all = append(all, problem.AuditEntriesLost.New("the audit log works again, but has lost entries, %d in all: %v. "+
			`Search it for "entries lost" to find the gaps`, loss.total, loss.cause))
	}
	return all
}
