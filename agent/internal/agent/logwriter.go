package agent

import (
	"bytes"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// LogWriter is the output of a node's log. Code logs while it holds locks, so a reader that stalls would otherwise
// stop the node. LogWriter drops lines instead.
type LogWriter struct {
	out     io.Writer
	backlog backlog
	losses  lossCounter
}

// NewLogWriter returns a LogWriter for out.
func NewLogWriter(out io.Writer) *LogWriter { return &LogWriter{out: out} }

// Write queues a line. It never fails.
func (w *LogWriter) Write(line []byte) (int, error) {
	line = bytes.Clone(line)
	if err := w.backlog.submit(func() { w.write(line) }); err != nil {
		w.losses.add(time.Now(), err)
	}
	return len(line), nil
}

func (w *LogWriter) write(line []byte) {
	gap := w.losses.get().gap
	if _, err := w.out.Write(line); err != nil {
		w.losses.add(time.Now(), err)
		return
	}
	w.losses.endGap(gap)
}

// Flush waits briefly for the queued lines. Call it before the process exits.
func (w *LogWriter) Flush() { w.backlog.flush() }

// diagnose describes a current or recent failure of the log. w may be nil.
func (w *LogWriter) diagnose(now time.Time) (all []problem.Problem) {
	if w == nil {
		return nil
	}
	const remedy = "Check the program that reads this node's standard error"
	switch loss := w.losses.get(); {
	case loss.gap > 0:
		all = append(all, problem.LogFailing.New("the log is losing lines, %d so far: %v. %s", loss.total, loss.cause, remedy))
	case w.backlog.blocked(now):
		all = append(all, problem.LogFailing.New("the log has been blocked for more than %v. %s", blockedAfter, remedy))
	case loss.recent(now):
		all = append(all, problem.LogLinesLost.New("the log works again, but has lost lines, %d in all: %v", loss.total, loss.cause))
	}
	return all
}
