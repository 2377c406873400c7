package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/command/internal/throwaway"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const openText = `The command starts a second Vault or OpenBao on this machine, and prints its address. That
server has one mount as it was, even if it has been deleted since. Read a secret there
with your usual token, and write it to the real server. Nothing else changes.

Today's tokens, policies, entities and groups apply, to the paths that the mounts had then.
After a change of those, a request waits some seconds. The other mounts are empty, and
nobody can log in. The address ends in a secret.

The server revokes no lease, and cannot write to the ring. It records requests with the
cluster's audit devices. Nothing remains of it when the command ends, or is killed.

Run the command with sudo, on a machine whose server uses the PostgreSQL socket. It takes
that server's program, user, variables and settings. Elsewhere, give -server and -config; your
own variables and user then apply, except that root gives way to the package's user.
You need the unseal keys, unless the server has auto-unseal, and those of each namespace
above the mount that has its own seal.

With -at, DIR is the snapshot_dir of a ring, and TIME is as for snapshot restore. Without
-at, give a snapshot's FILE instead. snapshot log shows the time and the mount's UUID.
` + ownFilesHelp

const secretAddressNotice = "Keep the address to yourself. This server stays unsealed if you seal the real one.\n"

// mountArgument captures a UUID or its beginning, also in the prefix that snapshot revert takes.
var mountArgument = regexp.MustCompile(`^(?:(?:.*/)?logical/)?([0-9a-f]{8}(?:-[0-9a-f-]{0,27})?)/?$`)

var errTimeIsUp = errors.New("the time of -for is up")

func newSnapshotOpen(s *streams) *command {
	c := newCommand(s, "snapshot open", "[DIR|FILE]", "Read past secrets of Vault or OpenBao in a throw-away server")
	c.text, c.maxArgs = openText, 1
	o := &openCommand{clientFlags: addClientFlagsTimeout(s, c.flags, defaultTimeout,
		"Time out if the agent is unresponsive for this `DURATION`. Default: "+defaultTimeout.String()), input: c.pointInput()}
	o.input.readOnly = true
	c.flags.StringVar(&o.mount, "mount", "", "Open the mount with this `UUID`, or with these first eight digits")
	c.flags.Func("prefix", "The cluster's postgres_prefix, as a `FOLDER`\nDefault: the prefix of this machine's agent, or of the ring's only cluster",
		func(v string) error { o.prefix = &v; return nil })
	c.flags.StringVar(&o.program, "server", "", "Run this `PROGRAM`, such as vault or bao; requires -config")
	c.flags.Func("config", "Take the seal and other settings from this `PATH`, a file or directory of the server's configuration; can be repeated",
		func(v string) error { o.configs = append(o.configs, v); return nil })
	c.flags.IntVar(&o.port, "port", 0, "Listen on this `PORT` of 127.0.0.1\nDefault: any free one")
	c.flags.DurationVar(&o.lifetime, "for", time.Hour, "Stop the server after this `DURATION`\nDefault: 1h")
	c.flags.BoolVar(&o.anyEngine, "any-engine", false, "Open the mount even if it may act on other systems, as a database mount rotates passwords")
	c.flags.BoolVar(&o.allowWrites, "allow-writes", false, "Accept all requests, such as transit's decrypt. What they change is lost")
	c.flags.BoolVar(&o.noAudit, "no-audit", false, "Leave out the audit devices, as on a machine that lacks their files")
	c.run = o.run
	return c
}

// openCommand holds the flags of snapshot open.
type openCommand struct {
	*clientFlags
	input                           *pointInput
	mount, program                  string
	prefix                          *string
	configs                         []string
	port                            int
	lifetime                        time.Duration
	anyEngine, allowWrites, noAudit bool
}

func (o *openCommand) checkFlags(args []string) error {
	uuid := mountArgument.FindStringSubmatch(strings.ToLower(strings.TrimSpace(o.mount)))
	switch {
	case uuid == nil:
		return usagef("-mount needs the mount's UUID, which chord-plugin snapshot log and vault secrets list -detailed show")
	case o.input.at == "" && len(args) == 0:
		return usagef("expected -at TIME, or the FILE of a snapshot")
	case (o.program == "") != (len(o.configs) == 0):
		return usagef("-server and -config require each other")
	case o.lifetime <= 0:
		return usagef("-for: invalid value %v; expected a positive duration, such as 10m", o.lifetime)
	}
	o.mount = uuid[1]
	return nil
}

func (o *openCommand) run(ctx context.Context, args []string) error {
	if err := o.checkFlags(args); err != nil {
		return err
	}
	location, err := o.input.locate(ctx, o.clientFlags, args)
	if err != nil {
		return err
	}
	return o.withClient(func(agent *httpapi.Client) error {
		status, err := withTimeout(ctx, o.clientFlags, agent.Status)
		if err != nil {
			return err
		}
		server, err := o.findServer(status.Host)
		if err != nil {
			return err
		}
		prefix, err := o.findPrefix(status)
		if err != nil {
			return err
		}
		storage, err := throwaway.NewStorage(ctx, throwaway.Contents{
			Ring: timedReader{agent, o.clientFlags}, Prefix: prefix, Mount: o.mount, NoAudit: o.noAudit,
		})
		if err != nil {
			return err
		}
		defer storage.Close() // always nil
		at, err := o.addPast(ctx, location, storage)
		if err != nil {
			return err
		}
		return o.serve(ctx, server, storage, at)
	})
}

// timedReader reads from an agent with the command's timeout.
type timedReader struct {
	agent *httpapi.Client
	flags *clientFlags
}

func (r timedReader) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return withTimeout(ctx, r.flags, func(ctx context.Context) (*backend.Entry, error) { return r.agent.Get(ctx, key, opts) })
}

func (r timedReader) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return withTimeout(ctx, r.flags, func(ctx context.Context) (*backend.ListResult, error) { return r.agent.List(ctx, q) })
}

func (r timedReader) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	return withTimeout(ctx, r.flags, func(ctx context.Context) (*backend.ChangesResult, error) { return r.agent.Changes(ctx, q) })
}

// findServer follows -server, or else describes the server beside the agent. host may be nil.
func (o *openCommand) findServer(host *ringadmin.HostStatus) (*throwaway.Server, error) {
	const advice = "Run the command with sudo on a machine whose server uses the PostgreSQL socket, or give -server and -config"
	if o.program != "" {
		program, err := exec.LookPath(o.program)
		if err != nil {
			return nil, usagef("-server: %v", err)
		}
		return &throwaway.Server{Program: program, Configs: o.configs, Environ: o.environ, Account: throwaway.PackagedAccount(program)}, nil
	}
	if host == nil || host.PID == 0 {
		return nil, errors.New("the agent knows of no server process beside it. " + advice)
	}
	if _, err := os.Stat(host.Socket); errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("the agent is on another machine. " + advice)
	}
	server, err := throwaway.Inspect(host.PID)
	if err != nil {
		return nil, fmt.Errorf("examine the running server: %w. %s", err, advice)
	}
	return server, nil
}

func (o *openCommand) findPrefix(status *ringadmin.Status) (string, error) {
	clusters := *cmp.Or(status.HostClusters, new([]ringadmin.HostCluster))
	switch {
	case o.prefix != nil:
		return strings.TrimPrefix(strings.TrimSuffix(*o.prefix, "/")+"/", "/"), nil
	case status.Host != nil:
		return status.Host.Prefix, nil
	case len(clusters) > 1:
		return "", usagef("the ring has %d clusters; give -prefix, as chord-plugin status shows it", len(clusters))
	case len(clusters) == 1:
		return clusters[0].Prefix, nil
	}
	return "", nil
}

// addPast adds the past keys to a storage, and returns their time.
func (o *openCommand) addPast(ctx context.Context, location string, storage *throwaway.Storage) (time.Time, error) {
	past, name, err := o.input.spool(ctx, o.clientFlags, location, storage.NeedsPast)
	if err != nil {
		return time.Time{}, err
	}
	defer past.close()
	info, err := snapfile.Read(past.open(), nil, func(e *jsonl.Entry) error {
		if e.Record {
			return nil
		}
		return storage.AddPast(ctx, e.Key, e.Value)
	})
	if err != nil {
		return time.Time{}, fmt.Errorf("%s: %w", name, cmp.Or(past.err, err))
	}
	if info.HoldsChanges() {
		return time.Time{}, fmt.Errorf("%s: %w", name, snapfile.ErrIncrement)
	}
	mount, err := storage.Check()
	switch {
	case errors.Is(err, throwaway.ErrNoMount):
		err = fmt.Errorf("%w. Check the time with chord-plugin snapshot log, and the UUID there or with vault secrets list -detailed", err)
	case errors.Is(err, throwaway.ErrReachesOutside) && o.anyEngine:
		err = nil
	case errors.Is(err, throwaway.ErrReachesOutside):
		err = fmt.Errorf("%w. If it is a kv mount, or you accept that, add -any-engine", err)
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("-mount %s: %w", o.mount, err)
	}
	o.mount = mount
	if storage.MountsDiffer() {
		fmt.Fprintln(o.stderr, "The mounts have changed since then. Whoever may read the mount's former path today can read it here.")
	}
	return info.Time, nil
}

// serve runs the server until the operator is done.
func (o *openCommand) serve(ctx context.Context, server *throwaway.Server, storage *throwaway.Storage, at time.Time) error {
	namespaces, err := storage.Namespaces(ctx)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(o.port)))
	if err != nil {
		return usagef("-port: %v", err)
	}
	// Without a terminal, ssh sends no signal when its client ends.
	running, stop := untilOutputCloses(ctx, o.stdout)
	defer stop()
	running, cancel := context.WithTimeoutCause(running, o.lifetime, errTimeIsUp)
	defer cancel()
	fmt.Fprintf(o.stderr, "starting %s, which needs its seal\n", server.Program)
	wasReady := false
	err = throwaway.Run(running, throwaway.Options{
		Server: server, Storage: storage, Listener: l, AllowWrites: o.allowWrites, Log: o.stderr,
		Ready: func(address string, sealed bool) error {
			wasReady = true
			return o.printAddress(openSteps{program: filepath.Base(server.Program), address: address, sealed: sealed, namespaces: namespaces}, at)
		},
	})
	if errors.Is(err, throwaway.ErrAudit) {
		return fmt.Errorf("%w. Run the command on a server's machine, or add -no-audit", err)
	}
	if !wasReady || ctx.Err() == nil && !errors.Is(err, errTimeIsUp) && !errors.Is(err, syscall.EPIPE) {
		return err
	}
	fmt.Fprintln(o.stderr, "the throw-away server is gone")
	return nil
}

func (o *openCommand) printAddress(steps openSteps, at time.Time) error {
	fmt.Fprint(o.stderr, secretAddressNotice)
	if o.json {
		return printJSON(o.stdout, map[string]any{"address": steps.address, "mount": o.mount, "point": at.UTC(), "sealed": steps.sealed})
	}
	fmt.Fprintf(o.stderr, "The mount %s is open as of %s. Press Ctrl-C when you are done; the server stops after %s at the latest.\n",
		o.mount, points.FormatTime(at), printable.Duration(o.lifetime))
	steps.print(o.stderr)
	_, err := fmt.Fprintln(o.stdout, steps.address)
	return err
}
