package plugin

import (
	"bytes"
	"regexp"
	"sync"
)

// crashHeader matches the line with which the Go runtime reports a crash. Stack traces follow it.
var crashHeader = regexp.MustCompile(`^(panic|fatal error|SIG[A-Z]+): `)

// lastWords is a writer that keeps the line of a process's standard error that is most likely to say why it has failed:
// the header of a crash, or else the last line that is not a log entry.
type lastWords struct {
	mu      sync.Mutex
	current []byte // at most maxFirstLine bytes of the unfinished line
	kept    string
}

// Write never fails.
func (w *lastWords) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for part := range bytes.Lines(p) {
		room := maxFirstLine - len(w.current)
		w.current = append(w.current, part[:min(len(part), room)]...)
		if bytes.HasSuffix(part, []byte("\n")) {
			w.endLine()
		}
	}
	return len(p), nil
}

func (w *lastWords) endLine() {
	line := bytes.TrimSpace(w.current)
	isPlainText := len(line) > 0 && line[0] != '{'
	if isPlainText && !crashHeader.MatchString(w.kept) {
		w.kept = string(line)
	}
	w.current = w.current[:0]
}

// String returns the line, or "" if there is none.
func (w *lastWords) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.kept
}
