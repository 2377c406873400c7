package plugintest

import (
	"strings"
	"sync"
)

// maxLogEntries is how many of the latest entries a ring keeps of its log.
const maxLogEntries = 500

// A logTail is a writer that keeps the latest entries of a log. Each write is one entry.
type logTail struct {
	mu      sync.Mutex
	entries []string
}

// Write never fails.
func (l *logTail) Write(entry []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.entries) == maxLogEntries {
		l.entries = l.entries[1:]
	}
	l.entries = append(l.entries, string(entry))
	return len(entry), nil
}

func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.entries, "")
}
