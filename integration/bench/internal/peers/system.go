package peers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// startTimeout is how long a system may take to start serving, even on a busy machine.
	startTimeout = 3 * time.Minute
	// probeTimeout bounds each operation that checks whether a system is serving.
	probeTimeout = 10 * time.Second
)

// system is one of the stores that are compared. Each member is a separate process on loopback, with its
// data on disk.
type system struct {
	members []member
	// runJob runs clients against the system.
	runJob func(ctx context.Context, j job) (*measure.Result, error)
	// victim returns the index of the member whose failure hurts most: the leader, if there is one.
	victim func(ctx context.Context) (int, error)
	close  func() error
	// profileAddr is the HTTP address of a member that serves CPU profiles, or empty.
	profileAddr string
	// lockless is set if the system has no locks.
	lockless bool
}

// member is the process and the data directory of one member.
type member struct {
	pid int
	dir string
}

// kind describes how to start a system.
type kind struct {
	name, title string
	start       func(ctx context.Context, s systemConfig) (*system, error)
}

// systemConfig describes the system to start.
type systemConfig struct {
	binary  string // chord-plugin
	dir     string
	members int
	// profiled makes one plugin listen for HTTP, so that it can be profiled.
	profiled bool
}

func kinds() []kind {
	return []kind{
		{"ring-http", "ring, HTTP", startAgents},
		{"etcd-http", "etcd, HTTP", func(ctx context.Context, s systemConfig) (*system, error) { return startEtcd(ctx, s, false) }},
		{"raft-http", "raft, HTTP", startRaft},
		{"ring-plugin", "ring, plugin", startPlugins},
		{"ring-go", "ring, in process", startNodes},
		{"etcd-grpc", "etcd, gRPC", func(ctx context.Context, s systemConfig) (*system, error) { return startEtcd(ctx, s, true) }},
	}
}

// lastMember chooses the victim in a system without a leader.
func lastMember(members int) func(context.Context) (int, error) {
	return func(context.Context) (int, error) { return members - 1, nil }
}

// runLocally returns a system.runJob that runs the clients in this process.
func runLocally(store kv.Store) func(ctx context.Context, j job) (*measure.Result, error) {
	return func(ctx context.Context, j job) (*measure.Result, error) { return runJob(ctx, store, j) }
}

// servers are members that run as child processes of this program.
type servers struct {
	running []*process.Process
	logs    []string
	members []member
}

// start starts this program as a member. The first argument is its role.
func (s *servers) start(dir, name string, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log := filepath.Join(dir, name+".log")
	p, err := process.Start(process.Config{Path: self, Args: args, Env: process.MinimalEnv(dir), LogFile: log})
	if err != nil {
		return fmt.Errorf("start %s: %w", args[0], err)
	}
	s.running, s.logs = append(s.running, p), append(s.logs, log)
	s.members = append(s.members, member{p.PID(), filepath.Join(dir, name)})
	return nil
}

// checkAlive returns an error if a member has exited.
func (s *servers) checkAlive() error {
	for i, p := range s.running {
		if p.Ended() {
			return fmt.Errorf("a member exited (%v); see %s", p.Err(), s.logs[i])
		}
	}
	return nil
}

// close kills all members. Their data is not needed afterward.
func (s *servers) close() error {
	var errs []error
	for _, p := range s.running {
		errs = append(errs, p.Kill())
	}
	return errors.Join(errs...)
}

// probesPerMember is how many consecutive writes and reads must succeed, per member, before a system counts
// as serving.
const probesPerMember = 3

// waitServing waits until the store serves requests at all members.
func (s *servers) waitServing(ctx context.Context, what string, store kv.Store) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return process.Wait(ctx, what+" to serve", func(ctx context.Context) error {
		if err := s.checkAlive(); err != nil {
			return err
		}
		for range probesPerMember * len(s.members) {
			one, cancel := context.WithTimeout(ctx, probeTimeout)
			err := store.Put(one, "ready", []byte("yes"))
			if err == nil {
				_, err = store.Get(one, "ready")
			}
			cancel()
			if err != nil {
				return err
			}
		}
		return nil
	})
}
