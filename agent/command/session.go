package command

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// sessionJSON is the -json form of a session. The data is encoded in base64.
type sessionJSON struct {
	ID          string           `json:"id"`
	Name        string           `json:"name"`
	TTL         string           `json:"ttl,omitempty"`
	Behavior    backend.Behavior `json:"behavior"`
	LockDelay   string           `json:"lock_delay"`
	Data        []byte           `json:"data,omitempty"`
	CreateIndex uint64           `json:"create_index"`
}

func toSessionJSON(s *backend.Session) sessionJSON {
	j := sessionJSON{ID: s.ID, Name: s.Name, Behavior: s.Behavior, LockDelay: s.LockDelay.String(), Data: s.Data, CreateIndex: s.CreateIndex}
	if s.TTL > 0 {
		j.TTL = s.TTL.String()
	}
	return j
}

func newSession(s *streams) *command {
	return newGroup(s, "session", "Manage sessions", "create", "renew", "destroy", "info", "list")
}

// sessionFlags holds the flags that describe a new session.
type sessionFlags struct {
	opts      backend.SessionOptions
	behavior  string
	lockDelay time.Duration
}

func (c *command) sessionFlags(ttl time.Duration, ttlUsage string) *sessionFlags {
	f := &sessionFlags{}
	c.flags.StringVar(&f.opts.Name, "name", "", "A human-readable `NAME` for the session")
	c.flags.DurationVar(&f.opts.TTL, "ttl", ttl, ttlUsage)
	c.flags.StringVar(&f.behavior, "behavior", string(backend.BehaviorRelease), "`release|delete`: What happens to the session's keys when it ends. Default: release")
	c.flags.DurationVar(&f.lockDelay, "lock-delay", backend.DefaultLockDelay, "Keep the session's keys from being locked for this `DURATION` after it ends\nUp to 1m, or 0s for no delay. Default: "+backend.DefaultLockDelay.String())
	return f
}

// options returns the session that the flags describe.
func (f *sessionFlags) options() (backend.SessionOptions, error) {
	opts := f.opts
	opts.Behavior, opts.LockDelay = backend.Behavior(f.behavior), f.lockDelay
	switch {
	case f.lockDelay == 0:
		opts.LockDelay = backend.NoLockDelay
	case f.lockDelay < 0:
		return opts, usagef("-lock-delay: invalid value %v; expected 0s to %v", f.lockDelay, backend.MaxLockDelay)
	}
	if err := backend.CheckSession(opts); err != nil {
		return opts, &usageError{err}
	}
	return opts, nil
}

func newSessionCreate(s *streams) *command {
	c := newCommand(s, "session create", "", "Create a session and print its ID")
	c.text = `A session with a TTL expires some time after the TTL has passed, unless it is renewed.`
	a := addClientFlags(s, c.flags).mutating()
	f := c.sessionFlags(0, "The `DURATION` that the session lives after each renewal, from 10s to 24h\nDefault: until it is destroyed")
	c.run = func(ctx context.Context, _ []string) error {
		opts, err := f.options()
		if err != nil {
			return err
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			made, err := agent.CreateSession(ctx, opts)
			if err != nil {
				return err
			}
			return a.printSession(made)
		})
	}
	return c
}

// printSession prints the session's ID, or the whole session with -json.
func (a *clientFlags) printSession(s *backend.Session) error {
	if a.json {
		return printJSON(a.stdout, toSessionJSON(s))
	}
	_, err := fmt.Fprintln(a.stdout, s.ID)
	return err
}

// newSessionCommand returns a subcommand that takes a session ID.
func newSessionCommand(s *streams, name, synopsis string, do func(ctx context.Context, a *clientFlags, agent *httpapi.Client, id string) error) *command {
	c := newCommand(s, "session "+name, "ID", synopsis)
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error { return do(ctx, a, agent, args[0]) })
	}
	return c
}

func newSessionRenew(s *streams) *command {
	return newSessionCommand(s, "renew", "Renew a session's TTL", func(ctx context.Context, a *clientFlags, agent *httpapi.Client, id string) error {
		renewed, err := agent.RenewSession(ctx, id)
		if err != nil {
			return err
		}
		return a.printSession(renewed)
	})
}

// destroyedJSON is the -json output of session destroy.
type destroyedJSON struct {
	ID string `json:"id"`
}

func newSessionDestroy(s *streams) *command {
	c := newSessionCommand(s, "destroy", "Destroy a session and free its locks", func(ctx context.Context, a *clientFlags, agent *httpapi.Client, id string) error {
		err := agent.DestroySession(ctx, id)
		switch {
		case err != nil:
			return err
		case a.json:
			return printJSON(a.stdout, destroyedJSON{ID: id})
		}
		_, err = fmt.Fprintf(a.stdout, "destroyed %s\n", id)
		return err
	})
	c.text = `Destroying a session that does not exist is not an error.`
	return c
}

func newSessionInfo(s *streams) *command {
	c := newSessionCommand(s, "info", "Show a session", func(ctx context.Context, a *clientFlags, agent *httpapi.Client, id string) error {
		found, err := agent.Session(ctx, id)
		if err == nil && found == nil {
			err = a.explainHidden(ctx, agent, "sessions", 0)
		}
		switch {
		case err != nil:
			return err
		case found == nil:
			return fmt.Errorf("%w: %q", errNoSession, id)
		case a.json:
			return printJSON(a.stdout, toSessionJSON(found))
		}
		j := toSessionJSON(found)
		return printPairs(a.stdout, [][2]string{
			{"id", j.ID}, {"name", j.Name}, {"ttl", j.TTL}, {"behavior", string(j.Behavior)}, {"lock delay", j.LockDelay},
			{"index", strconv.FormatUint(j.CreateIndex, 10)},
		})
	})
	c.text = `The exit code is 3 if the session does not exist.`
	return c
}

func newSessionList(s *streams) *command {
	c := newCommand(s, "session list", "", "List active sessions")
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			all, err := agent.Sessions(ctx)
			if err == nil {
				err = a.explainHidden(ctx, agent, "sessions", len(all))
			}
			if err != nil {
				return err
			}
			list, rows := make([]sessionJSON, len(all)), [][]string{{"ID", "NAME", "TTL", "BEHAVIOR", "LOCK DELAY", "INDEX"}}
			for i, one := range all {
				j := toSessionJSON(one)
				list[i] = j
				rows = append(rows, []string{j.ID, j.Name, j.TTL, string(j.Behavior), j.LockDelay, strconv.FormatUint(j.CreateIndex, 10)})
			}
			if a.json {
				return printJSON(c.stdout, list)
			}
			return printTable(c.stdout, rows)
		})
	}
	return c
}
