package plugintest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/testutil/faultnet"
	"github.com/chord-plugin/chord-plugin/internal/testutil/ports"
	"github.com/chord-plugin/chord-plugin/plugin"
)

const (
	defaultMembers = 3
	// maxMembers limits the processes that a mistake can start.
	maxMembers = 100
	// timeout bounds the start of a ring, and each kill or restart. It allows for a very busy machine.
	timeout = 2 * time.Minute
	// timeoutMargin is the longest time before the timeout of go test at which a ring is stopped.
	timeoutMargin = 5 * time.Second
)

// Config describes a ring. The zero value is a ring of three with default settings.
type Config struct {
	// Members is the number of plugins, up to 100. Default: 3.
	Members int
	// Path is the chord-plugin binary. Default: the go command builds the version that the module under test requires.
	// That takes a minute or two the first time. Afterward, the binary comes from Go's build cache.
	Path string
	// Configuration holds further settings for every member, as in plugin.Config. The ring sets the members' names,
	// addresses, seeds and data directories itself.
	Configuration map[string]string
}

// A Ring is a ring of plugins, whose members are numbered from 0. Like testing.TB.Fatal, its methods must be called
// from the goroutine of the test, except for Client and the function that Isolate returns.
type Ring struct {
	t       testing.TB
	members []*member
	ports   ports.Pool
	network *faultnet.Network
	tail    logTail
	log     hclog.Logger

	stopOnce sync.Once
	// finalLog is the log as it was when the members were stopped.
	finalLog string

	// mu orders the changes of the network.
	mu sync.Mutex
}

// Start starts a ring, and returns once all its members serve. It fails the test if they do not.
func Start(t testing.TB, cfg Config) *Ring {
	t.Helper()
	r := &Ring{t: t}
	level := hclog.LevelFromString(cmp.Or(cfg.Configuration["log_level"], "info"))
	r.log = hclog.New(&hclog.LoggerOptions{Output: &r.tail, Level: level, TimeFormat: "15:04:05.000"})
	dir := t.TempDir() // Cleanups run in reverse order, so it outlasts the members.
	t.Cleanup(r.close)
	if err := r.start(cfg, dir); err != nil {
		t.Fatalf("plugintest: %v", err)
	}
	r.stopBeforeTimeout()
	return r
}

func (r *Ring) start(cfg Config, dir string) (err error) {
	size := cmp.Or(cfg.Members, defaultMembers)
	if size < 1 || size > maxMembers {
		return fmt.Errorf("Config.Members is %d and must be 1 to %d", size, maxMembers)
	}
	if cfg.Path == "" {
		cfg.Path, err = builtBinary()
		if err != nil {
			return fmt.Errorf("could not build chord-plugin; build it yourself, and set Config.Path: %w", err)
		}
	}
	if err := r.addMembers(size); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err = r.forEach(func(m *member) error {
		settings, err := r.settingsOf(m, dir, cfg.Configuration)
		if err != nil {
			return err
		}
		return m.open(ctx, plugin.Config{Path: cfg.Path, Configuration: settings, Logger: r.log.Named(m.name), Restart: true})
	})
	if err != nil {
		return err
	}
	return r.forEach(func(m *member) error { return m.awaitRing(ctx, size) })
}

// addMembers gives the ring its members and their network, without starting any process.
func (r *Ring) addMembers(size int) (err error) {
	var onNetwork []*faultnet.Member
	for i := range size {
		gossip, gossipErr := r.ports.FreeAddr()
		mesh, meshErr := r.ports.FreeAddr()
		if err := errors.Join(gossipErr, meshErr); err != nil {
			return err
		}
		m := &member{
			t: r.t, name: fmt.Sprint("member-", i), network: &faultnet.Member{GossipAddr: gossip, MeshAddr: mesh},
			noticed: make(chan struct{}), resume: make(chan struct{}),
		}
		r.members = append(r.members, m)
		onNetwork = append(onNetwork, m.network)
	}
	r.network, err = faultnet.New(onNetwork, r.ports.FreeAddr)
	return err
}

// settingsOf returns the configuration of a member, including the test's own settings.
func (r *Ring) settingsOf(m *member, dir string, further map[string]string) (map[string]string, error) {
	var seeds []string
	for _, other := range r.members {
		if other != m {
			gossip, _ := other.network.Advertised()
			seeds = append(seeds, gossip)
		}
	}
	gossip, mesh := m.network.Advertised()
	settings := map[string]string{
		"name": m.name, "data_dir": filepath.Join(dir, m.name), "expect": strconv.Itoa(len(r.members)), "seeds": strings.Join(seeds, ","),
		"gossip_addr": m.network.GossipAddr, "gossip_advertise": gossip, "mesh_addr": m.network.MeshAddr, "mesh_advertise": mesh,
	}
	for name := range further {
		if _, isOurs := settings[name]; isOurs {
			return nil, fmt.Errorf("the ring sets %s itself; remove it from Config.Configuration", name)
		}
	}
	if len(seeds) == 0 {
		delete(settings, "seeds")
	}
	maps.Copy(settings, further)
	return settings, nil
}

// forEach calls f for all members at once, and returns the first member's error. The others' are usually the same.
func (r *Ring) forEach(f func(*member) error) error {
	errs := make([]error, len(r.members))
	var wg sync.WaitGroup
	for i, m := range r.members {
		wg.Go(func() { errs[i] = f(m) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// Client returns the client of member i, as a host gets it from plugin.Open with Config.Restart. It stays valid through
// Kill and Restart. The ring closes it when the test ends.
func (r *Ring) Client(i int) *plugin.Client { return r.members[i].client }

// Kill ends the process of member i with SIGKILL, and keeps it down until Restart. The member keeps its data directory.
// The locks of its client are lost, and the calls of its client wait.
func (r *Ring) Kill(i int) {
	r.t.Helper()
	r.inject("kill", i, (*member).kill)
}

// Restart starts member i again, and returns once its process runs. It first kills a member that is still running.
func (r *Ring) Restart(i int) {
	r.t.Helper()
	if !r.member(i).killed.Load() {
		r.Kill(i)
	}
	r.inject("restart", i, (*member).restart)
}

// inject logs and performs an action on member i.
func (r *Ring) inject(action string, i int, do func(*member, context.Context) error) {
	r.t.Helper()
	m := r.member(i)
	r.log.Info("plugintest: " + action + " " + m.name)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := do(m, ctx); err != nil {
		r.t.Fatalf("plugintest: %s %s: %v", action, m.name, err)
	}
}

// Isolate cuts member i off from all other members until heal is called. Its process keeps running, and its client can
// still reach it. As on a real network, connections hang instead of failing, and what they have sent arrives late.
//
// On systems other than Linux, Isolate needs the program lsof.
func (r *Ring) Isolate(i int) (heal func()) {
	r.t.Helper()
	m := r.member(i)
	if err := faultnet.CheckSupport(); err != nil {
		r.t.Fatalf("plugintest: %v", err)
	}
	r.log.Info("plugintest: isolate " + m.name)
	r.addIsolations(m, 1)
	return sync.OnceFunc(func() {
		r.log.Info("plugintest: heal " + m.name)
		r.addIsolations(m, -1)
	})
}

func (r *Ring) addIsolations(m *member, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m.isolations += n
	var alone [][]*faultnet.Member
	for _, each := range r.members {
		if each.isolations > 0 {
			alone = append(alone, []*faultnet.Member{each.network})
		}
	}
	r.network.Cut(alone...)
}

func (r *Ring) member(i int) *member {
	r.t.Helper()
	if i < 0 || i >= len(r.members) {
		r.t.Fatalf("plugintest: there is no member %d; the members are 0 to %d", i, len(r.members)-1)
	}
	return r.members[i]
}

// stopBeforeTimeout stops the members shortly before go test would panic, which prints no log and removes nothing. The
// calls that hang then fail, so that the test can end.
func (r *Ring) stopBeforeTimeout() {
	test, ok := r.t.(interface{ Deadline() (time.Time, bool) })
	if !ok {
		return
	}
	deadline, ok := test.Deadline()
	if !ok {
		return
	}
	left := time.Until(deadline)
	stopped := make(chan struct{})
	timer := time.AfterFunc(left-min(left/10, timeoutMargin), func() {
		defer close(stopped)
		r.t.Errorf("plugintest: the test is about to time out, so its ring is stopped; calls wait while their member is killed or has no quorum")
		r.stopMembers()
	})
	r.t.Cleanup(func() {
		if !timer.Stop() {
			<-stopped
		}
	})
}

// stopMembers kills all members, and closes their clients. A clean stop could wait for a quorum that the test has taken away.
func (r *Ring) stopMembers() {
	r.stopOnce.Do(func() {
		r.finalLog = r.tail.String() // The lines about the stop would only hide those about a failure.
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		_ = r.forEach(func(m *member) error { // The test may have closed a client itself.
			if m.client == nil {
				return nil
			}
			return errors.Join(m.kill(ctx), m.client.Close())
		})
	})
}

// close removes the ring. It also cleans up after a start that has failed.
func (r *Ring) close() {
	r.stopMembers()
	if r.network != nil {
		r.network.Close()
	}
	r.ports.Close()
	if r.t.Failed() && r.finalLog != "" {
		r.t.Logf("plugintest: the end of the ring's log:\n%s", r.finalLog)
	}
}
