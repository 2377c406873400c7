package command

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mattn/go-isatty"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

const (
	// pollInterval is how often a command polls for progress.
	pollInterval = time.Second
	// plainInterval is how often progress is printed when the output is not a terminal.
	plainInterval = 5 * time.Second
	// maxColumns is the longest line that fits in one row of any terminal.
	maxColumns = 79
)

// isTerminal reports whether stream is a terminal.
func isTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = unescaped(w)
	}
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// progress displays the progress of an operation. On a terminal it rewrites a single line. Otherwise it
// prints a new line every few seconds, if the text has changed.
type progress struct {
	w        io.Writer
	terminal bool
	shown    string
	at       time.Time // when shown was printed
}

func (s *streams) progress() *progress {
	return &progress{w: unescaped(s.stderr), terminal: isTerminal(s.stderr)}
}

func (p *progress) show(now time.Time, text string) error {
	if text == p.shown || !p.terminal && !p.at.IsZero() && now.Sub(p.at) < plainInterval {
		return nil
	}
	p.shown, p.at = text, now
	text = printable.Line(text)
	if !p.terminal {
		_, err := fmt.Fprintln(p.w, text)
		return err
	}
	if utf8.RuneCountInString(text) > maxColumns {
		text = string([]rune(text)[:maxColumns-3]) + "..."
	}
	_, err := fmt.Fprint(p.w, "\r\x1b[K"+text)
	return err
}

// end clears the progress line on a terminal.
func (p *progress) end() error {
	if !p.terminal || p.shown == "" {
		return nil
	}
	p.shown = ""
	_, err := fmt.Fprint(p.w, "\r\x1b[K")
	return err
}

// changeText describes the progress of a ring change in one line.
func changeText(r *ringadmin.Ring) string {
	text := fmt.Sprintf("epoch %d", r.Epoch)
	if r.Change != "" {
		text += ": " + r.Change
	}
	for _, m := range r.Members {
		if m.Sync != nil && !m.Synced {
			text += fmt.Sprintf("; %s: %s", m.Name, syncText(m))
		}
	}
	return text
}

// syncText describes a member's progress in copying the keys that it will own.
func syncText(m ringadmin.RingMember) string {
	switch {
	case m.Synced:
		return "done"
	case m.Change == "leaves":
		return ""
	case m.Sync == nil:
		return "progress unknown"
	}
	parts := []string{
		percent(m.Sync.Done),
		count(int(m.Sync.Keys), "key"),
		fmt.Sprintf("%s at %s/s", size(float64(m.Sync.Bytes)), size(m.Sync.Rate)),
	}
	if m.Sync.SecondsLeft >= 0 {
		parts = append(parts, seconds(m.Sync.SecondsLeft)+" left")
	}
	return strings.Join(parts, ", ")
}
