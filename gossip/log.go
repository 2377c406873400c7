package gossip

import (
	"bytes"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// logAdapter converts memberlist's log lines, such as "[WARN] memberlist: text", to hclog.
type logAdapter struct {
	log hclog.Logger
	// warnings rate-limits warnings and errors, because anyone who can reach the port can cause them. Lines
	// over the limit are logged at trace level.
	warnings *rate.Limiter
	// distant, unless nil, reports whether any node is too far away to answer memberlist's probes in time.
	distant func() bool
	// isolated, unless nil, reports whether the node has warned that it cannot reach others from loopback.
	isolated func() bool
}

const (
	// After a burst of warnBurst warnings and errors, one is logged every warnInterval.
	warnBurst    = 30
	warnInterval = 5 * time.Second
	// maxLine bounds the length of a line, which may quote untrusted input.
	maxLine = 1024
)

func newLogAdapter(log hclog.Logger) logAdapter {
	return logAdapter{log: log, warnings: rate.NewLimiter(rate.Every(warnInterval), warnBurst)}
}

// demotedLines are the prefixes of memberlist's lines that are logged at trace level. Either this package
// reports the condition better, or it is routine: a refused node at every message, or a ping for the
// previous incarnation of a restarted node.
var demotedLines = []string{
	"ignoring alive message for",
	"Failed push/pull merge",
	"Got ping for unexpected node",
	"Refuting a",
	"Failed fallback TCP ping",
	"Ignoring an alive message",
}

// Write logs one line.
func (l logAdapter) Write(p []byte) (int, error) {
	line := string(bytes.TrimSpace(p))
	level := hclog.Info
	if rest, ok := strings.CutPrefix(line, "["); ok {
		if name, text, ok := strings.Cut(rest, "]"); ok {
			if name == "ERR" {
				name = "ERROR"
			}
			if found := hclog.LevelFromString(name); found != hclog.NoLevel {
				level, line = found, strings.TrimSpace(text)
			}
		}
	}
	line = strings.TrimPrefix(line, "memberlist: ")
	for _, q := range demotedLines {
		if strings.HasPrefix(line, q) {
			level = hclog.Trace
		}
	}
	if strings.HasPrefix(line, "Was able to connect to") && l.distant != nil && l.distant() {
		level = hclog.Trace // memberlist suspects that UDP is blocked, but the ack was only late
	}
	if l.isolated != nil && l.isolated() && (strings.Contains(line, "write udp") || strings.HasPrefix(line, "Was able to connect to")) {
		level = hclog.Trace // a symptom of what that warning explains
	}
	if strings.Contains(line, net.ErrClosed.Error()) { // closed by this node, as during shutdown
		level = hclog.Trace
	}
	if level >= hclog.Warn && !l.warnings.Allow() {
		level = hclog.Trace
	}
	l.log.Log(level, printable.Line(line[:min(len(line), maxLine)]))
	return len(p), nil
}

// The limits of a logLimiter.
const (
	limitInterval = time.Minute
	limitKeys     = 256
)

// logLimiter allows one log line per minute for each key. It tracks a bounded number of keys.
type logLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time
}

func (l *logLimiter) allow(key string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t, ok := l.last[key]; ok && now.Sub(t) < limitInterval {
		return false
	}
	if len(l.last) >= limitKeys {
		for k, t := range l.last {
			if now.Sub(t) >= limitInterval {
				delete(l.last, k)
			}
		}
		if len(l.last) >= limitKeys {
			return false
		}
	}
	if l.last == nil {
		l.last = map[string]time.Time{}
	}
	l.last[key] = now
	return true
}
