package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

const (
	// lockWait is how long the lock command waits for the lock by default.
	lockWait = 24 * time.Hour
	// killAfter is the default time between SIGTERM and SIGKILL.
	killAfter = 5 * time.Second
	// exitSignaled is added to the number of the signal that terminated a command, as in a shell.
	exitSignaled = 128
)

func newLock(s *streams) *command {
	c := newCommand(s, "lock", "KEY -- COMMAND [ARGUMENT]...", "Run a command while holding a lock")
	c.text = `Waits until KEY is free, acquires it with a new session, runs COMMAND and releases
KEY. The exit code is the command's, or 128+N if signal N terminated it.

If the lock is lost, the command and all its descendants receive SIGTERM, then
SIGKILL after -kill-after, and the exit code is 1. The same happens when
chord-plugin is asked to stop or its terminal is closed, except that the exit code
is the command's. If chord-plugin is killed, only the command receives SIGTERM. On
systems other than Linux, descendants are never signaled, and nothing is signaled
if chord-plugin is killed. When the command exits by itself, the lock is released
even if descendants are still running.

Acquiring the lock overwrites KEY with -value. Without -value, the command rejects
a key that has a value or flags, unless the key has been used as a lock before.

The command's environment includes CHORD_LOCK_KEY, CHORD_LOCK_SESSION and
CHORD_LOCK_TOKEN. If the command must never write without the lock, even when
chord-plugin is killed or paused, pass -fence and send the key and the token as a
fence with every write.`
	c.minArgs, c.maxArgs, c.runsProgram = 2, 1<<20, true
	a := addConnectionFlags(s, c.flags, lockWait, "Time out if the lock is not free within this `DURATION`. Default: "+printable.Duration(lockWait)).mutating()
	f := c.sessionFlags(backend.DefaultLockTTL, "Free the lock this `DURATION` after chord-plugin dies, from 10s to 24h. Default: "+backend.DefaultLockTTL.String())
	value := c.flags.String("value", "", "The `TEXT` to store at KEY, for example to identify the holder")
	fence := c.flags.Bool("fence", false, "Fence off the writes of former holders before starting the command")
	grace := c.flags.Duration("kill-after", killAfter, "The `DURATION` between SIGTERM and SIGKILL. Default: "+killAfter.String())
	c.run = func(ctx context.Context, args []string) error {
		opts, err := f.options()
		if err != nil {
			return err
		}
		if opts.TTL == 0 {
			return usagef("-ttl: invalid value 0s; expected %v to %v", backend.MinTTL, backend.MaxTTL)
		}
		if *grace <= 0 {
			return usagef("-kill-after: invalid value %v; expected a positive duration", *grace)
		}
		program, err := exec.LookPath(args[1])
		if err != nil && strings.Contains(args[1], " ") {
			return usagef("program %q not found; remove the quotes, or run it in a shell: -- sh -c %s", args[1], shell.Quote(args[1]))
		}
		if err != nil {
			return usagef("cannot run %q: %w", args[1], err)
		}
		opts.Name = cmp.Or(opts.Name, holderName(program))
		return a.withClient(func(agent *httpapi.Client) error {
			l, err := withTimeout(ctx, a, func(ctx context.Context) (backend.Lock, error) {
				if len(c.given("value")) == 0 {
					if err := c.initLockKey(ctx, agent, args[0]); err != nil {
						return nil, err
					}
				}
				return agent.Lock(ctx, backend.LockOptions{Key: args[0], Value: []byte(*value), Own: opts})
			})
			if err != nil {
				return err
			}
			h := &lockedCommand{command: c, lock: l, killAfter: *grace}
			if *fence {
				err = h.uncanceled(func(ctx context.Context) error { return agent.Fence(ctx, backend.FenceOf(l)) })
			}
			if err == nil {
				err = h.runLocked(ctx, program, args[1:])
			}
			if errors.Is(err, backend.ErrLockLost) {
				// The session may still be alive, and would delay other contenders.
				_ = h.uncanceled(func(ctx context.Context) error { return agent.DestroySession(ctx, l.Session()) })
				return err
			}
			return h.release(err)
		})
	}
	return c
}

// holderName names the session under which a program runs. It leaves out the arguments, which may be secret.
func holderName(program string) string {
	host, _ := os.Hostname() // The name is of use without it too.
	name := fmt.Sprintf("%s (lock, PID %d on %s)", filepath.Base(program), os.Getpid(), host)
	return strings.ToValidUTF8(name[:min(len(name), backend.MaxSessionName)], "")
}

// initLockKey marks key as a lock by acquiring and releasing it in one transaction, unless it has been a
// lock before. It fails if the key holds data. Acquiring a lock overwrites the value, so this keeps the
// command from destroying data that someone stores before the key becomes a lock.
func (c *command) initLockKey(ctx context.Context, agent *httpapi.Client, key string) error {
	for {
		e, err := agent.Get(ctx, key, backend.GetOptions{})
		unchanged := backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: key}
		switch {
		case err != nil:
			return err
		case e == nil:
		case e.LockIndex > 0:
			return nil
		case len(e.Value) > 0 || e.Flags > 0:
			return fmt.Errorf("%q has a value or flags and has never been a lock; locking would overwrite them. Use another key, or pass -value", key)
		default:
			unchanged = backend.TxnOp{Verb: backend.VerbCheckIndex, Key: key, Index: e.ModifyIndex}
		}
		s, err := agent.CreateSession(ctx, backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay})
		if err != nil {
			return err
		}
		_, err = agent.Txn(ctx, []backend.TxnOp{
			unchanged, {Verb: backend.VerbLock, Key: key, Session: s.ID}, {Verb: backend.VerbUnlock, Key: key, Session: s.ID},
		})
		// If this fails, the session expires, and it holds no locks.
		_ = c.uncanceled(func(ctx context.Context) error { return agent.DestroySession(ctx, s.ID) })
		switch backend.CodeOf(err) {
		case backend.Conflict, backend.TxnConflict, backend.UnknownOutcome: // retry
		default:
			return err
		}
	}
}

// lockedCommand is a held lock and the command that runs under it.
type lockedCommand struct {
	*command
	lock      backend.Lock
	killAfter time.Duration
}

// uncanceled calls f with the default timeout, even if the program has been asked to stop.
func (c *command) uncanceled(f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), defaultTimeout)
	defer cancel()
	return f(ctx)
}

// release releases the lock and returns err, the command's result, unless the lock had been lost.
func (h *lockedCommand) release(err error) error {
	switch unlocked := h.uncanceled(h.lock.Unlock); {
	case errors.Is(unlocked, backend.ErrLockLost):
		return backend.Errorf(backend.LockLost, h.lock.Key(), "the lock was lost before the command finished")
	case unlocked != nil:
		fmt.Fprintf(h.stderr, "chord-plugin %s: %v; the lock will be released when its session expires\n", h.name, unlocked)
	}
	return err
}
