package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

const (
	// watchWait is how long one request waits for a change. An agent that hangs is noticed after this time
	// plus -timeout.
	watchWait = 30 * time.Second
	// The pause between attempts doubles from minRetryPause to maxRetryPause.
	minRetryPause = 100 * time.Millisecond
	maxRetryPause = 3 * time.Second
	// retryReportInterval is how often the command repeats that it is still retrying.
	retryReportInterval = 30 * time.Second
)

func newWatch(s *streams) *command {
	c := newCommand(s, "kv watch", "[PREFIX]", "Print a line for each key that changes")
	c.text = `The command runs until it is interrupted. A line has tab-separated fields: "put", the
key's modify index and the key, or "delete", a dash and the key. It shows the key's
current state, so changes in quick succession may yield only one line.

A cursor marks how far the command has got. With -cursor-file it continues where it
stopped, at any agent, and misses no change. After a restart, a line may be repeated.
Otherwise it prints the cursor on standard error when it exits, and with -json also
on standard output whenever the cursor advances.

While the agent is unreachable or has no quorum, the command keeps retrying. The exit
code is 4 if the ring no longer knows the changes since the cursor.

    chord-plugin kv watch app/
    chord-plugin kv watch app/ -once -cursor-file app.cursor`
	c.maxArgs = 1
	w := &watch{clientFlags: addClientFlagsTimeout(s, c.flags, defaultTimeout,
		"Retry a request that is unanswered for this `DURATION`. With -once, also give up after retrying for this long. Default: "+defaultTimeout.String())}
	var fallbacks listFlag
	c.flags.StringVar((*string)(&w.cursor), "cursor", "", "Continue from this `CURSOR`, which must belong to the same prefix\nDefault: start now")
	c.flags.StringVar((*string)(&w.file), "cursor-file", "", "Continue from the cursor in this `FILE`, and update the file after printing. If it is missing or empty, start now")
	c.flags.BoolVar(&w.once, "once", false, "Print the changes since the cursor and exit, instead of waiting for more")
	c.flags.Var(&fallbacks, "fallback-addr", "The `ADDRESS` of another agent of the ring, to use if the current one fails; can be repeated")
	values := c.flags.Bool("values", false, "Also print the values, quoting any that are not plain text")
	c.run = func(ctx context.Context, args []string) (err error) {
		switch given := c.given("cursor", "cursor-file"); {
		case len(given) > 1:
			return usagef("-cursor and -cursor-file are mutually exclusive")
		case len(given) == 1 && w.cursor == "" && w.file == "":
			return usagef("-%s is empty; omit the flag to start now", given[0])
		case w.cursor != "" && !cursorPattern.MatchString(string(w.cursor)):
			return usagef("-cursor: a cursor has only letters, digits, dashes and underscores; pass it exactly as it was printed")
		case slices.Contains(fallbacks, ""):
			return usagef("-fallback-addr is empty; expected host:port or a URL")
		case w.file == standardStream:
			if w.cursor, err = parseCursor(bytes.NewReader(s.piped), "standard input"); err != nil {
				return usagef("-cursor-file: %w", err)
			}
			w.file = ""
		case w.file != "":
			if w.cursor, err = w.file.read(); err != nil {
				return usagef("-cursor-file: %w", err)
			}
		}
		if len(args) == 1 {
			w.prefix = args[0]
		}
		w.printer = &changePrinter{w: s.stdout, json: w.json, values: *values}
		return w.withClient(func(agent *httpapi.Client) error {
			w.agents = []*httpapi.Client{agent}
			for _, addr := range fallbacks {
				other, err := w.newClient(addr, "-fallback-addr")
				if err != nil {
					return err
				}
				defer other.Close() // always nil
				w.agents = append(w.agents, other)
			}
			return w.run(ctx)
		})
	}
	return c
}

// watch is one run of kv watch.
type watch struct {
	*clientFlags
	prefix  string
	once    bool
	file    cursorFile // empty without -cursor-file
	printer *changePrinter
	// agents holds the agent in use, followed by those to try if it fails.
	agents []*httpapi.Client

	// cursor never gets ahead of the output: all changes before it have been printed.
	cursor backend.Cursor
	// started is set once an agent has accepted the prefix and the cursor.
	started bool
}

// run follows the feed, and then tells the user how to continue.
func (w *watch) run(ctx context.Context) error {
	ctx, stop := untilOutputCloses(ctx, w.stdout)
	defer stop()
	err := w.follow(ctx)
	if errors.Is(err, backend.ErrTooOld) {
		restart := "run the command without -cursor"
		if w.file != "" {
			restart = fmt.Sprintf("delete %s and run the command again", w.file)
		}
		return fmt.Errorf("%w\nChanges may have been missed. To start over, %s, and then read all keys with kv list", err, restart)
	}
	closed := errors.Is(err, syscall.EPIPE) || errors.Is(context.Cause(ctx), syscall.EPIPE)
	if w.started && w.file == "" && !closed {
		fmt.Fprintf(w.stderr, "to continue from here, use -cursor %s\n", w.cursor)
	}
	switch {
	case err == nil || ctx.Err() == nil && !closed:
		return err
	case !w.once:
		return nil // this is how a watch normally ends
	case closed:
		return errors.New("standard output was closed before all changes were printed")
	}
	return errors.New("interrupted before all changes were printed")
}

// follow prints changes until ctx ends, an error is permanent, or -once has caught up.
func (w *watch) follow(ctx context.Context) error {
	var failing *outage
	// The first request, and the first after a failure, do not wait, so that success is reported at once.
	for wait := time.Duration(0); ; {
		began := time.Now()
		more, err := w.step(ctx, wait)
		if err != nil {
			failing, wait = cmp.Or(failing, &outage{since: began}), 0
			if err := w.prepareRetry(ctx, failing, err); err != nil {
				return err
			}
			continue
		}
		if failing != nil {
			fmt.Fprintf(w.stderr, "continuing at %s\n", w.agents[0].Addr())
			failing = nil
		}
		switch {
		case !w.once:
			wait = watchWait
		case !more:
			return nil
		}
	}
}

// step asks for changes once, prints them, and advances the cursor. It reports whether more are pending.
func (w *watch) step(ctx context.Context, wait time.Duration) (more bool, err error) {
	agent := w.agents[0]
	if w.cursor == "" && !w.once {
		w.loadBaseline(ctx, agent)
	}
	request, cancel := context.WithTimeout(ctx, wait+w.timeout)
	defer cancel()
	got, err := agent.Changes(request, backend.ChangesQuery{Prefix: w.prefix, Cursor: w.cursor, Wait: wait})
	if err != nil {
		return false, err
	}
	if !w.started {
		if err := w.start(ctx, agent, got.Cursor); err != nil {
			return false, err
		}
	}
	for keys := range slices.Chunk(got.Keys, maxParallelReads) {
		entries, err := withTimeout(ctx, w.clientFlags, func(ctx context.Context) ([]*backend.Entry, error) { return readKeys(ctx, agent, keys) })
		if errors.Is(err, backend.ErrUnauthorized) {
			// The next request for changes omits the key, or fails for good.
			err = backend.Errorf(backend.NotReady, "", "the token's permissions have changed: %v", err)
		}
		if err == nil {
			err = w.printer.printChanges(keys, entries)
		}
		if err != nil {
			return false, err
		}
	}
	if got.Cursor == w.cursor {
		return got.More, nil
	}
	return got.More, w.advance(got.Cursor)
}

// start records and announces the starting point: the user's cursor, or else first. Saving it reveals a
// cursor file that cannot be written before any change is printed.
func (w *watch) start(ctx context.Context, agent *httpapi.Client, first backend.Cursor) error {
	resumed := w.cursor != ""
	if err := w.advance(cmp.Or(w.cursor, first)); err != nil {
		return err
	}
	w.started = true
	switch {
	case !w.once && resumed:
		fmt.Fprintf(w.stderr, "watching the keys under %q from the cursor\n", w.prefix)
	case !w.once:
		fmt.Fprintf(w.stderr, "watching the keys under %q from now on\n", w.prefix)
	case !resumed:
		fmt.Fprintln(w.stderr, "there was no cursor, so this run only marks the starting point")
	}
	return w.explainHidden(ctx, agent, "keys", 1) // the agent denies a caller that may read nothing
}

// advance makes cursor the point from which to continue.
func (w *watch) advance(cursor backend.Cursor) error {
	if err := w.printer.printCursor(cursor); err != nil {
		return err
	}
	if w.file != "" {
		// After a machine crash, the saved cursor must not be ahead of the saved lines.
		if err := syncOutput(w.stdout); err != nil {
			return err
		}
		if err := w.file.write(cursor); err != nil {
			return fmt.Errorf("-cursor-file: %w", err)
		}
	}
	w.cursor = cursor
	return nil
}

// An outage is a series of failed attempts.
type outage struct {
	since, reported time.Time
	attempts        int
	pause           time.Duration
}

// prepareRetry reports a failure, pauses, and selects the next agent. It returns an error if the command must
// end instead.
func (w *watch) prepareRetry(ctx context.Context, o *outage, failure error) error {
	transient := []backend.Code{backend.NoQuorum, backend.NotReady, backend.Closed, backend.TxnConflict}
	o.attempts++
	exhausted := w.once && o.attempts >= len(w.agents) && time.Since(o.since) >= w.timeout
	if ctx.Err() != nil || exhausted || !slices.Contains(transient, backend.CodeOf(failure)) {
		return failure
	}
	if o.attempts <= len(w.agents) || time.Since(o.reported) >= retryReportInterval {
		fmt.Fprintf(w.stderr, "%v; retrying\n", failure)
		o.reported = time.Now()
	}
	w.agents = append(w.agents[1:], w.agents[0])
	o.pause = min(max(2*o.pause, minRetryPause), maxRetryPause)
	select {
	case <-time.After(o.pause):
		return nil
	case <-ctx.Done():
		return failure
	}
}
