package vaultfleet

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// DefaultPatience is the default timeout for a server to reach a state.
	DefaultPatience = time.Minute
	// shares is the number of unseal keys, and threshold is how many are needed to unseal.
	shares, threshold = 5, 3
)

// Config describes the servers to run.
type Config struct {
	// Vault and Plugin are the absolute paths of a Vault binary that includes the chord storage backend,
	// and of chord-plugin. Required.
	Vault, Plugin string
	// Dir holds the data, configuration files and logs. It must exist, and the caller removes it. Required.
	Dir string
	// Servers is the number of servers, from 1 to 9.
	Servers int
	// Storage returns the storage stanza of each server, counting from 0. It is called again for each start.
	// If it is set, the servers have no plugins. Default: the chord backend, with the servers' plugins forming one ring.
	Storage func(server int) string
	// Stanza holds extra lines for the default storage stanza, each of the form `key = value`. They must not
	// repeat a key that the fleet sets. With `mode = "embedded"`, the servers have no plugins. Default: none.
	Stanza string
	// Settings are extra lines for every server's configuration file. Default: none.
	Settings string
	// Delay is the one-way delay between the servers. It applies to the ring's mesh, to Raft and to forwarded
	// requests, but not to gossip. It requires Linux. Default: none.
	Delay time.Duration
	// Patience is the timeout for a server to reach an awaited state. Default: DefaultPatience.
	Patience time.Duration
	// RequestTimeout bounds each request of a Load, and each for a server's health. Default: 1 s and 2 s.
	RequestTimeout time.Duration
	// Client sends the requests. Default: a client without keep-alives or redirects.
	Client *http.Client
}

// Fleet is a Vault cluster whose servers' plugins form one ring.
type Fleet struct {
	// Servers are named vault-1, vault-2, and so on.
	Servers []*Server
	// Keys are the unseal keys, and Root is the root token. Init sets both.
	Keys []string
	Root string

	cfg     Config
	close   func() error
	proxies *cluster.Cluster // nil without a delay
}

// New prepares the servers without starting them. The caller must close the fleet.
func New(cfg Config) (*Fleet, error) {
	if cfg.Servers < 1 || cfg.Servers > 9 {
		return nil, fmt.Errorf("fleet: invalid number of servers %d: must be 1 to 9", cfg.Servers)
	}
	if cfg.Patience == 0 {
		cfg.Patience = DefaultPatience
	}
	f := &Fleet{cfg: cfg}
	f.close = sync.OnceValue(f.closeAll)
	for i := range cfg.Servers {
		name := fmt.Sprintf("vault-%d", i+1)
		s := &Server{Name: name, LogFile: filepath.Join(cfg.Dir, name+".log"), fleet: f, client: cfg.Client, config: filepath.Join(cfg.Dir, name+".hcl")}
		for _, addr := range []*string{&s.Addr, &s.RingAddr, &s.clusterAddr, &s.gossipAddr, &s.meshAddr} {
			var err error
			if *addr, err = process.FreeAddr(); err != nil {
				return nil, fmt.Errorf("fleet: %w", err)
			}
		}
		f.Servers = append(f.Servers, s)
	}
	if cfg.Delay > 0 {
		if err := f.addDelay(); err != nil {
			return nil, fmt.Errorf("fleet: %w", err)
		}
	}
	for i, s := range f.Servers {
		if err := s.writeConfig(i); err != nil {
			return nil, errors.Join(fmt.Errorf("fleet: %w", err), f.Close())
		}
	}
	return f, nil
}

// Seeds returns the ring's gossip addresses as an HCL list.
func (f *Fleet) Seeds() string {
	var seeds []string
	for _, s := range f.Servers {
		seeds = append(seeds, strconv.Quote(s.gossipAddr))
	}
	return "[" + strings.Join(seeds, ", ") + "]"
}

// Start starts all servers and waits until each responds.
func (f *Fleet) Start(ctx context.Context) error {
	for _, s := range f.Servers {
		if err := s.Start(); err != nil {
			return err
		}
	}
	for _, s := range f.Servers {
		if err := s.WaitHealth(ctx, http.StatusNotImplemented, http.StatusServiceUnavailable); err != nil {
			return err
		}
	}
	return nil
}

// Init initializes Vault.
func (f *Fleet) Init(ctx context.Context) error {
	a, err := f.Servers[0].Must(ctx, "", http.MethodPut, "sys/init", map[string]any{"secret_shares": shares, "secret_threshold": threshold})
	if err != nil {
		return err
	}
	keys, _ := a.Get("keys").([]any)
	for _, key := range keys {
		f.Keys = append(f.Keys, fmt.Sprint(key))
	}
	if f.Root = a.String("root_token"); len(f.Keys) != shares || f.Root == "" {
		return fmt.Errorf("init returned %d of %d keys and a root token of %d bytes", len(f.Keys), shares, len(f.Root))
	}
	return nil
}

// Unseal unseals the given servers and waits until each is active or a standby.
func (f *Fleet) Unseal(ctx context.Context, servers ...*Server) error {
	for _, s := range servers {
		for _, key := range f.Keys[:threshold] {
			if _, err := s.Must(ctx, "", http.MethodPut, "sys/unseal", map[string]any{"key": key}); err != nil {
				return err
			}
		}
	}
	for _, s := range servers {
		if err := s.WaitHealth(ctx, http.StatusOK, http.StatusTooManyRequests); err != nil {
			return err
		}
	}
	return nil
}

// Active waits until exactly one server reports that it is active, and returns it. It ignores the servers
// in except.
func (f *Fleet) Active(ctx context.Context, except ...*Server) (active *Server, err error) {
	err = f.wait(ctx, "a server to be active", func(ctx context.Context) error {
		active = nil
		for _, s := range f.without(except) {
			status, err := s.Health(ctx)
			if err != nil || status != http.StatusOK {
				continue // another server may be active
			}
			if active != nil {
				return fmt.Errorf("both %s and %s report that they are active", active.Name, s.Name)
			}
			active = s
		}
		if active == nil {
			return errors.New("no server is active")
		}
		return nil
	})
	return active, err
}

// wait polls a condition for up to Config.Patience.
func (f *Fleet) wait(ctx context.Context, what string, condition func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Patience)
	defer cancel()
	return process.Wait(ctx, what, condition)
}

// without returns all servers that are not in except.
func (f *Fleet) without(except []*Server) []*Server {
	return slices.DeleteFunc(slices.Clone(f.Servers), func(s *Server) bool { return slices.Contains(except, s) })
}

// Others returns all servers except s.
func (f *Fleet) Others(s *Server) []*Server { return f.without([]*Server{s}) }

// Close kills all remaining processes with SIGKILL. It is idempotent.
func (f *Fleet) Close() error { return f.close() }

func (f *Fleet) closeAll() error {
	var errs []error
	for _, s := range f.Servers {
		if s.process != nil {
			errs = append(errs, s.process.Close())
		}
	}
	if f.proxies != nil {
		errs = append(errs, f.proxies.Close())
	}
	return errors.Join(errs...)
}
