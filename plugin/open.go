package plugin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	goplugin "github.com/hashicorp/go-plugin"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/logfields"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
	"github.com/chord-plugin/chord-plugin/internal/locking"
	"github.com/chord-plugin/chord-plugin/plugin/internal/testhook"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// Open starts and configures a plugin, and returns a client that the caller must close. The context bounds
// only the call to Open.
//
// Every error is a *backend.Error: Invalid if the binary or the configuration is at fault, NotReady if the
// plugin was not ready before the context ended, and otherwise the error that the plugin returned. A failed
// Open leaves no process behind.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	return openClient(ctx, cfg, testhook.Hooks{})
}

// start starts and configures one process, given a complete cfg with an absolute Path. Its working directory is dir, or
// the host's if that is empty or cannot be entered.
func start(ctx context.Context, cfg Config, dir string, hooks testhook.Hooks) (*process, error) {
	if err := ctx.Err(); err != nil {
		return nil, backend.Errorf(backend.NotReady, "", "the plugin was not started: %w", err)
	}
	path := cfg.Path
	secure, err := cfg.secureConfig()
	if err != nil {
		return nil, err
	}
	logger := cfg.Logger
	socketDir, err := makeSocketDir(logger, unixsock.PluginParents(), cfg.Configuration["data_dir"])
	if err != nil {
		return nil, err
	}

	alive, kill := context.WithCancel(context.Background())
	cmd := exec.CommandContext(alive, path, cfg.Args...)
	cmd.Env = append(append([]string{phrase.HostUnattended}, cfg.Env...), goplugin.EnvUnixSocketDir+"="+socketDir)
	if _, err := os.Stat(dir + "/."); err == nil { // The dot takes the same permission as entering the directory.
		cmd.Dir = dir
	}
	stderrLine := &firstLine{}
	c := &process{
		path:      path,
		logger:    logger,
		restarts:  cfg.Restart,
		cmd:       cmd,
		kill:      kill,
		socketDir: socketDir,
		explained: make(chan struct{}),
		done:      make(chan struct{}),
	}
	child := &goplugin.ClientConfig{
		HandshakeConfig:  Handshake,
		VersionedPlugins: pluginSet(&backendPlugin{}),
		Cmd:              cmd,
		SecureConfig:     secure,
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC},
		AutoMTLS:         true,
		SkipHostEnv:      true,
		StartTimeout:     cfg.StartTimeout,
		Stderr:           io.MultiWriter(stderrLine, &c.lastWords),
		Logger:           quietAfterKill{logfields.Sorted(logger), alive},
		GRPCDialOptions:  dialOptions(),
	}
	c.child = goplugin.NewClient(child)
	stop := context.AfterFunc(ctx, kill)
	l, err := c.connect()
	if !stop() {
		c.terminate(killNow)
		return nil, backend.Errorf(backend.NotReady, "", "plugin %s had not started when the context ended: %w", path, ctx.Err())
	}
	if err != nil {
		c.terminate(killNow) // The output is complete only after the process has ended.
		return nil, startError(path, cfg.SHA256, stderrLine.String(), err)
	}
	if hooks.Started != nil {
		hooks.Started(c.PID())
	}
	c.exited = l.exited.Done()
	c.rpc, c.feed, c.fences = proto.NewBackendClient(l.conn), proto.NewFeedClient(l.conn), proto.NewFenceAdminClient(l.conn)
	if err := c.configure(ctx, cfg.Configuration); err != nil {
		c.terminate(killNow)
		return nil, err
	}
	l.probes, err = dialProbes(l.addr, child.TLSConfig) // go-plugin has added both certificates.
	if err != nil {
		c.terminate(killNow)
		return nil, backend.Errorf(backend.Internal, "", "connect to plugin %s: %w", path, err)
	}
	removeStaleSocketDirs(socketDir, cfg.Configuration["data_dir"])
	c.batch = openBatchStream(proto.NewBundlerClient(l.conn), c.maxBundled)
	c.keeper = locking.New(remote{c}, nil)
	c.monitor(l, cmp.Or(hooks.ProbeInterval, probeInterval))
	return c, nil
}

// secureConfig returns the checksum that go-plugin verifies the binary against, or nil if there is none.
func (cfg Config) secureConfig() (*goplugin.SecureConfig, error) {
	if cfg.SHA256 == "" {
		return nil, nil
	}
	sum, err := hex.DecodeString(cfg.SHA256)
	if err != nil || len(sum) != sha256.Size {
		return nil, backend.Errorf(backend.Invalid, "", "Config.SHA256 is %q and must be %d hexadecimal digits", cfg.SHA256, 2*sha256.Size)
	}
	return &goplugin.SecureConfig{Checksum: sum, Hash: sha256.New()}, nil
}

// connect starts the process, and connects to it.
func (c *process) connect() (*link, error) {
	addr, err := c.child.Start()
	if err != nil {
		return nil, err
	}
	protocol, err := c.child.Client()
	if err != nil {
		return nil, err
	}
	raw, err := protocol.Dispense(Name)
	if err != nil {
		return nil, err
	}
	l, ok := raw.(*link)
	if !ok {
		return nil, fmt.Errorf("the plugin %q is a %T", Name, raw)
	}
	l.addr = addr
	return l, nil
}

// startError explains why the host could not connect. stderrLine is the first line that the process wrote
// to standard error.
func startError(path, sum, stderrLine string, err error) error {
	theirs := mismatchedVersion(err)
	cause := execFailure(err)
	switch {
	case cause != "":
		return backend.Errorf(backend.Invalid, "", "plugin %s exists, but the system cannot execute it: %s: %w", path, cause, err)
	case errors.Is(err, goplugin.ErrChecksumsDoNotMatch):
		have, herr := checksum(path)
		if herr != nil {
			have = "unknown: " + herr.Error()
		}
		return backend.Errorf(backend.Invalid, "", "plugin %s does not match the configured checksum: its SHA-256 is %s and should be %s; install the right binary, or configure the checksum of this one: %w", path, have, strings.ToLower(sum), err)
	case theirs > ProtocolVersion:
		return backend.Errorf(backend.Invalid, "", "plugin %s is newer than this host: the oldest plugin protocol that it speaks is version %d, and the host speaks %d; upgrade the host, or use an older plugin: %w", path, theirs, ProtocolVersion, err)
	case theirs != noMismatch:
		return backend.Errorf(backend.Invalid, "", "plugin %s is older than this host: it speaks version %d of the plugin protocol, and the host speaks %d; upgrade the plugin: %w", path, theirs, ProtocolVersion, err)
	case stderrLine != "":
		return backend.Errorf(backend.Invalid, "", "%s did not start as a chord-plugin; it says: %s: %w", path, stderrLine, err)
	}
	return backend.Errorf(backend.Invalid, "", "%s did not start as a chord-plugin: %w", path, err)
}

// noMismatch is the result of mismatchedVersion for any other kind of error.
const noMismatch = -1

// mismatchedVersion returns the protocol version that a plugin announced if it has none in common with this
// host. That is the oldest version that the plugin supports. go-plugin reports it only in the error text.
func mismatchedVersion(err error) int {
	var theirs int
	_, numbers, found := strings.Cut(err.Error(), "incompatible API version with plugin. Plugin version: ")
	if _, err := fmt.Sscanf(numbers, "%d,", &theirs); !found || err != nil {
		return noMismatch
	}
	return theirs
}

// checksum returns the SHA-256 of a file in hex.
func checksum(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
