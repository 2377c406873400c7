package plugintest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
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
	// timeout bounds the start of a ring, and each action on a member. It allows for a very busy machine.
	timeout = 2 * time.Minute
	// timeoutMargin is the longest time before the timeout of go test at which a ring is stopped.
	timeoutMargin = 5 * time.Second
)

// Config describes a ring. The zero value is a ring of three with default settings.
type Config struct {
	// Members is the number of plugins that found the ring, up to 100. It is also their setting expect. Default: 3.
	Members int
	// Path is the chord-plugin binary. Default: the go command builds the version that the module under test requires.
	// That takes a minute or two the first time. Afterward, the binary comes from Go's build cache.
	Path string
	// Configuration holds further settings for every member, as in plugin.Config. The ring sets the members' names,
	// addresses, seeds and data directories itself.
	Configuration map[string]string
}

// A Ring is a ring of plugins, whose members are numbered from 0. Like testing.TB.Fatal, its methods must be called
// from the goroutine of the test, except for Client and the functions that Isolate and Freeze return.
type Ring struct {
	t       testing.TB
	cfg     Config // with its defaults
	dir     string
	ports   ports.Pool
	network *faultnet.Network
	tail    logTail
	log     hclog.Logger

	stopOnce sync.Once
	// finalLog is the log as it was when the members were stopped.
	finalLog string

	// mu guards members, and orders the changes of the network.
	mu sync.Mutex
	// members is only appended to. It includes the retired ones.
	members []*member
}

// Start starts a ring, and returns once all its members serve. It fails the test if they do not.
func Start(t testing.TB, cfg Config) *Ring {
	t.Helper()
	r := &Ring{t: t, cfg: cfg}
	level := hclog.LevelFromString(cmp.Or(cfg.Configuration["log_level"], "info"))
	r.log = hclog.New(&hclog.LoggerOptions{Output: &r.tail, Level: level, TimeFormat: "15:04:05.000"})
	r.dir = t.TempDir() // Cleanups run in reverse order, so it outlasts the members.
	t.Cleanup(r.close)
	if err := r.start(); err != nil {
		t.Fatalf("plugintest: %v", err)
	}
	r.stopBeforeTimeout()
	return r
}

func (r *Ring) start() (err error) {
	r.cfg.Members = cmp.Or(r.cfg.Members, defaultMembers)
	size := r.cfg.Members
	if size < 1 || size > maxMembers {
		return fmt.Errorf("Config.Members is %d and must be 1 to %d", size, maxMembers)
	}
	if r.cfg.Path == "" {
		r.cfg.Path, err = builtBinary()
		if err != nil {
			return fmt.Errorf("could not build chord-plugin; build it yourself, and set Config.Path: %w", err)
		}
	}
	r.network, err = faultnet.New(nil, r.ports.FreeAddr)
	if err != nil {
		return err
	}
	for range size {
		_, err := r.addMember()
		if err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err = r.forEach(func(m *member) error { return r.open(ctx, m) })
	if err != nil {
		return err
	}
	return r.forEach(func(m *member) error { return m.awaitRing(ctx, size) })
}

// addMember gives the ring a further member and connects it, without starting its process. It returns the member's number.
func (r *Ring) addMember() (int, error) {
	gossip, gossipErr := r.ports.FreeAddr()
	mesh, meshErr := r.ports.FreeAddr()
	if err := errors.Join(gossipErr, meshErr); err != nil {
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	number := len(r.members)
	m := &member{
		t: r.t, name: fmt.Sprint("member-", number), network: &faultnet.Member{GossipAddr: gossip, MeshAddr: mesh},
		noticed: make(chan struct{}), resume: make(chan struct{}),
	}
	r.members = append(r.members, m)
	return number, r.network.Add(m.network, r.ports.FreeAddr)
}

// open starts the first process of a member.
func (r *Ring) open(ctx context.Context, m *member) error {
	settings, err := r.settingsOf(m)
	if err != nil {
		return err
	}
	return m.open(ctx, plugin.Config{Path: r.cfg.Path, Configuration: settings, Logger: r.log.Named(m.name), Restart: true})
}

// settingsOf returns the configuration of a member, including the test's own settings.
func (r *Ring) settingsOf(m *member) (map[string]string, error) {
	var seeds []string
	for _, other := range r.current() {
		if other != m {
			gossip, _ := other.network.Advertised()
			seeds = append(seeds, gossip)
		}
	}
	gossip, mesh := m.network.Advertised()
	settings := map[string]string{
		"name": m.name, "data_dir": filepath.Join(r.dir, m.name), "expect": strconv.Itoa(r.cfg.Members), "seeds": strings.Join(seeds, ","),
		"gossip_addr": m.network.GossipAddr, "gossip_advertise": gossip, "mesh_addr": m.network.MeshAddr, "mesh_advertise": mesh,
	}
	for name := range r.cfg.Configuration {
		if _, isOurs := settings[name]; isOurs {
			return nil, fmt.Errorf("the ring sets %s itself; remove it from Config.Configuration", name)
		}
	}
	if len(seeds) == 0 {
		delete(settings, "seeds")
	}
	maps.Copy(settings, r.cfg.Configuration)
	return settings, nil
}

// all returns the members by their numbers.
func (r *Ring) all() []*member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members
}

// current returns the members that have not been retired.
func (r *Ring) current() []*member {
	return slices.DeleteFunc(slices.Clone(r.all()), func(m *member) bool { return m.retired.Load() })
}

// forEach calls f for all current members at once, and returns the first member's error. The others' are usually the same.
func (r *Ring) forEach(f func(*member) error) error {
	members := r.current()
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { errs[i] = f(m) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// Client returns the client of member i, as a host gets it from plugin.Open with Config.Restart. It stays valid through
// Kill and Restart. The ring closes it when the test ends.
func (r *Ring) Client(i int) *plugin.Client { return r.all()[i].client }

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
	members := r.all()
	if i < 0 || i >= len(members) {
		r.t.Fatalf("plugintest: there is no member %d; the members are 0 to %d", i, len(members)-1)
	}
	if members[i].retired.Load() {
		r.t.Fatalf("plugintest: member %d has been retired", i)
	}
	return members[i]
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
