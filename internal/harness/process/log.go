package process

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// tailBytes is the minimum amount of recent output that a Log keeps in memory.
const tailBytes = 64 << 10

// Log appends a program's output to a file and keeps the end in memory. One Log
// can serve as Config.Out across restarts. The program then writes to a pipe,
// so a limit on the size of its files does not affect its log.
type Log struct {
	mu   sync.Mutex
	file *os.File
	tail []byte
}

// OpenLog opens the file at path for appending, creating it if necessary.
func OpenLog(path string) (*Log, error) {
	f, err := openForAppend(path)
	if err != nil {
		return nil, err
	}
	return &Log{file: f}, nil
}

func openForAppend(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
}

// Write implements io.Writer. It never fails, because a problem with the log's
// disk must not stop the program.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = l.file.Write(b) // the tail is kept in memory regardless
	l.tail = append(l.tail, b...)
	if len(l.tail) > 2*tailBytes {
		l.tail = bytes.Clone(l.tail[len(l.tail)-tailBytes:])
	}
	return len(b), nil
}

// Notef adds a timestamped line, typically to record an injected fault.
func (l *Log) Notef(format string, args ...any) {
	fmt.Fprintf(l, "=== %s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// Tail returns the last n lines.
func (l *Log) Tail(n int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := strings.Split(strings.TrimRight(string(l.tail), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Contains reports whether text appears in the part of the log that is in memory.
func (l *Log) Contains(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Contains(l.tail, []byte(text))
}

// Close closes the file.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.Close()
}
