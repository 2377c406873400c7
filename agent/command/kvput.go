package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

// condition is the value of the -cas flag.
type condition struct{ backend.Condition }

func (c *condition) String() string { return "" }

func (c *condition) Set(v string) error {
	index, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		return fmt.Errorf("expected a modify index, or 0 for a key that must not exist")
	}
	c.Condition = backend.IfIndex(index)
	return nil
}

const casUsage = "Proceed only if the key's modify index is `INDEX`; 0 means that the key must not exist"

// writeJSON is the -json output of a put or delete.
type writeJSON struct {
	Key string `json:"key"`
	// Index is the modify index of a put.
	Index uint64 `json:"index,omitempty"`
	// LockToken is the fencing token, if the put acquired a lock.
	LockToken uint64 `json:"lock_token,omitempty"`
}

func newPut(s *streams) *command {
	c := newCommand(s, "kv put", "KEY VALUE|-", "Store a value under a key")
	c.text = `Pass - as the value to read it from standard input, or use -file to read it from a
file. The bytes are stored unmodified. Use one of these for secrets, because
arguments are visible in the process list.

A value may begin with a dash. Put -- before a key that begins with a dash, and
before a value that looks like one of the flags.

With -acquire or -release, the command fails with a conflict if the lock cannot be
acquired or released.

` + activeHostHelp
	c.minArgs, c.maxArgs, c.takesValue = 1, 2, true
	a := addClientFlags(s, c.flags).mutating()
	file := c.flags.String("file", "", "Read the value from the file at `PATH`, or - for standard input")
	var cas condition
	c.flags.Var(&cas, "cas", casUsage)
	flags := c.flags.Uint64("flags", 0, "An opaque `NUMBER` to store with the value. Default: 0")
	acquire := c.flags.String("acquire", "", "Acquire the key as a lock for this `SESSION`")
	release := c.flags.String("release", "", "Release the lock that this `SESSION` holds on the key")
	expires := c.flags.Duration("expires-after", 0, "Delete the key after this `DURATION`, from 1s to 8784h, which is 366 days. Default: never")
	yes := c.flags.Bool("yes", false, yesUsage)
	c.run = func(ctx context.Context, args []string) error {
		if given := c.given("cas", "acquire", "release"); len(given) > 1 {
			return usagef("-%s and -%s are mutually exclusive", given[0], given[1])
		}
		if given := c.given("expires-after", "acquire", "release"); len(given) > 1 {
			return usagef("-%s and -%s are mutually exclusive: a lock expires with its session", given[0], given[1])
		}
		fromFile := len(c.given("file")) > 0
		switch {
		case fromFile && len(args) > 1:
			return usagef("-file and VALUE are mutually exclusive")
		case !fromFile && len(args) < 2:
			return usagef("missing argument: expected %s\nUsage: %s", c.args, c.usageLine())
		}
		return a.withClient(func(agent *httpapi.Client) error {
			key := args[0]
			value, err := c.value(key, args[1:], *file, agent)
			if err != nil {
				return err
			}
			op := backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value, Flags: *flags}
			switch {
			case *acquire != "":
				op.Verb, op.Session = backend.VerbLock, *acquire
			case *release != "":
				op.Verb, op.Session = backend.VerbUnlock, *release
			}
			return a.changeKeys(ctx, agent, *yes, activeserver.OfOps(op), func(ctx context.Context) (err error) {
				done := writeJSON{Key: key}
				if op.Verb == backend.VerbSet {
					done.Index, err = agent.Put(ctx, key, value, backend.PutOptions{If: cas.Condition, Flags: *flags, ExpiresAfter: *expires})
				} else {
					done, err = applyLockOp(ctx, agent, op)
				}
				if err != nil {
					return err
				}
				return a.printStored(done, *acquire)
			})
		})
	}
	return c
}

// printStored prints the result of a put, with the session for which it has acquired a lock, if any.
func (a *clientFlags) printStored(done writeJSON, session string) (err error) {
	switch {
	case a.json:
		return printJSON(a.stdout, done)
	case done.LockToken > 0:
		_, err = fmt.Fprintf(a.stdout, "stored %q at index %d; locked by session %s with fencing token %d\n", done.Key, done.Index, session, done.LockToken)
	default:
		_, err = fmt.Fprintf(a.stdout, "stored %q at index %d\n", done.Key, done.Index)
	}
	return err
}

// applyLockOp acquires or releases a lock.
func applyLockOp(ctx context.Context, agent *httpapi.Client, op backend.TxnOp) (writeJSON, error) {
	res, err := agent.Txn(ctx, []backend.TxnOp{op})
	if err != nil {
		return writeJSON{}, err
	}
	e := res.Results[0].Entry
	return writeJSON{Key: e.Key, Index: e.ModifyIndex, LockToken: e.LockToken}, nil
}

// value returns the value from the command line, a file or standard input. Reading it does not count
// against the timeout, which applies only to the agent.
func (s *streams) value(key string, typed []string, file string, agent *httpapi.Client) ([]byte, error) {
	if len(typed) == 0 && file != standardStream {
		f, err := os.Open(file)
		if err != nil {
			return nil, fmt.Errorf("-file: %w", err)
		}
		defer f.Close() // read-only
		return readValue(key, f, file, agent.Limits().MaxValueSize)
	}
	if len(typed) > 0 && typed[0] != standardStream {
		s.explainAt(key, typed[0])
		return []byte(typed[0]), nil
	}
	if isTerminal(s.stdin) {
		fmt.Fprintln(s.stderr, "type the value, then press Ctrl-D at the start of a line")
	}
	return readValue(key, s.stdin, "standard input", agent.Limits().MaxValueSize)
}

// explainAt warns that a value such as @config.json is stored literally, if a file of that name exists.
// Consul's CLI would read the file.
func (s *streams) explainAt(key, value string) {
	name, ok := strings.CutPrefix(value, "@")
	if info, err := os.Stat(name); ok && err == nil && info.Mode().IsRegular() {
		fmt.Fprintf(s.stderr, "storing the literal text %q; to store the file's contents, run: chord-plugin kv put -file %s %s\n",
			value, shell.Quote(name), shell.Operands(key))
	}
}

// readValue reads a value of at most limit bytes.
func readValue(key string, from io.Reader, name string, limit int) ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(from, int64(limit)+1))
	if err != nil {
		return nil, fmt.Errorf("read the value of %q from %s: %w", key, name, err)
	}
	if len(value) > limit {
		return nil, backend.Errorf(backend.TooLarge, key, phrase.ValueTooLarge+": %s exceeds the agent's limit of %d bytes; split it, or raise http_max_value_size and max_value_size", name, limit)
	}
	return value, nil
}
