// Command testplugin is the plugin that the tests of package plugin load. It serves the memory backend, and
// injects faults for special keys.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/plugin"
)

func main() {
	if !plugin.Launched() {
		fmt.Fprint(os.Stderr, plugin.NotAPluginText)
		os.Exit(1)
	}
	if err := plugin.Serve(plugin.ServeConfig{Open: open, Version: "test 1.2"}); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if linger.Load() {
		select {}
	}
}

// linger keeps the process alive after it has stopped serving.
var linger atomic.Bool

// open opens the backend. It accepts these settings:
//
//   - "max_value_size": the limit on values.
//   - "memory", "data_dir": ignored, because the backend is always in memory.
//   - "admin": "true" announces the admin interface.
//   - "blind": "true" hides all capabilities beyond backend.Backend.
//   - "linger": "true" keeps the process alive after it has stopped serving.
//   - "open": makes opening "fail", "wait" or "exit".
//   - "close": makes closing "fail" or "wait".
//   - "stop": the behavior of Stop. "pass" succeeds, "fail" fails, "wait" waits until the context ends, and
//     "deaf" ignores the context.
//   - "stop_timeout": the result of StopTimeout.
//   - "closed_file", "stopped_file", "rolled_back_file": files that record Close, Stop and each rollback.
func open(ctx context.Context, config map[string]string) (backend.Backend, ringadmin.Admin, error) {
	limits := backend.DefaultLimits()
	m := &faultyStore{config: config, ended: make(chan struct{})}
	for name, value := range config {
		switch name {
		case "max_value_size":
			n, err := strconv.Atoi(value)
			if err != nil {
				return nil, nil, backend.Errorf(backend.Invalid, "", "max_value_size is %q and must be a number", value)
			}
			limits.MaxValueSize = n
		case "linger":
			linger.Store(value == "true")
			signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM) // It must not end the process afterward either.
		case "stop_timeout":
			d, err := time.ParseDuration(value)
			if err != nil {
				return nil, nil, backend.Errorf(backend.Invalid, "", "stop_timeout is %q and must be a duration", value)
			}
			m.stopTimeout = d
		case "memory", "data_dir", "closed_file", "admin", "blind", "open", "close", "stop", "stopped_file", "rolled_back_file":
		default:
			return nil, nil, backend.Errorf(backend.Invalid, "", "there is no setting %q", name)
		}
	}
	switch config["open"] {
	case "fail":
		return nil, nil, fmt.Errorf("the disk is on fire")
	case "wait":
		<-ctx.Done()
		return nil, nil, ctx.Err()
	case "exit":
		os.Exit(3)
	}
	m.Store = memory.New(limits)
	if config["blind"] == "true" {
		return struct{ backend.Backend }{m}, nil, nil
	}
	if config["admin"] == "true" {
		return m, fakeAdmin{}, nil
	}
	return m, nil, nil
}

// faultyStore is a memory store that injects faults for special keys.
type faultyStore struct {
	*memory.Store
	config      map[string]string
	stopTimeout time.Duration

	// hung counts the calls that blocked, and canceled counts those that were ended by their context.
	hung, canceled atomic.Int64
	deadlocked     atomic.Bool
	once           sync.Once
	ended          chan struct{}
}

// Get serves special keys: "hangs" returns the counters hung and canceled, "env/NAME" returns an
// environment variable, "setting/NAME" returns a setting, and "deadlock" makes Ping hang from then on.
func (m *faultyStore) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	name, isEnv := strings.CutPrefix(key, "env/")
	setting, isSetting := strings.CutPrefix(key, "setting/")
	switch {
	case key == "hangs":
		return &backend.Entry{Key: key, Value: fmt.Appendf(nil, "%d %d", m.hung.Load(), m.canceled.Load())}, nil
	case key == "deadlock":
		m.deadlocked.Store(true)
	case isSetting:
		return &backend.Entry{Key: key, Value: []byte(m.config[setting])}, nil
	case isEnv:
		if value, ok := os.LookupEnv(name); ok {
			return &backend.Entry{Key: key, Value: []byte(value)}, nil
		}
		return nil, nil
	}
	if err := m.injectFault(ctx, key, backend.NoQuorum); err != nil {
		return nil, err
	}
	return m.Store.Get(ctx, key, opts)
}

func (m *faultyStore) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if err := m.injectFault(ctx, key, backend.UnknownOutcome); err != nil {
		return 0, err
	}
	return m.Store.Put(ctx, key, value, opts)
}

// Txn injects the faults that the keys of its operations request.
func (m *faultyStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	var failed []backend.OpError
	for i, op := range ops {
		err := m.injectFault(ctx, op.Key, backend.UnknownOutcome)
		if e, ok := errors.AsType[*backend.Error](err); ok {
			failed = append(failed, backend.OpError{Op: i, Code: e.Code, Key: e.Key, Message: e.Message, Index: e.Index})
		} else if err != nil {
			return nil, err
		}
	}
	if len(failed) > 0 {
		return nil, backend.OpsError(failed)
	}
	return m.Store.Txn(ctx, ops)
}

// Begin starts a transaction that injects, at Commit, the faults that its written keys request.
func (m *faultyStore) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := m.Store.Begin(ctx, opts)
	return &faultyTx{Tx: tx, m: m}, err
}

type faultyTx struct {
	backend.Tx
	m *faultyStore

	mu    sync.Mutex
	wrote []string
}

func (t *faultyTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	t.mu.Lock()
	t.wrote = append(t.wrote, key)
	t.mu.Unlock()
	return t.Tx.Put(ctx, key, value, opts)
}

func (t *faultyTx) Commit(ctx context.Context) error {
	t.mu.Lock()
	wrote := t.wrote
	t.mu.Unlock()
	for _, key := range wrote {
		if err := t.m.injectFault(ctx, key, backend.UnknownOutcome); err != nil {
			return err
		}
	}
	return t.Tx.Commit(ctx)
}

func (t *faultyTx) Rollback(ctx context.Context) error {
	return errors.Join(t.m.record("rolled_back_file", "rolled back\n"), t.Tx.Rollback(ctx))
}

// injectFault injects the fault that key requests. "error/N" fails with code N, "plain" fails with an error
// that has no code, "crash" exits the process, "panic" crashes it, "hang" waits for the context, and "deaf" waits until the
// backend is closed.
func (m *faultyStore) injectFault(ctx context.Context, key string, late backend.Code) error {
	code, isError := strings.CutPrefix(key, "error/")
	switch {
	case isError:
		n, err := strconv.ParseUint(code, 10, 32)
		if err != nil {
			return backend.Errorf(backend.Invalid, key, "not a code: %w", err)
		}
		return &backend.Error{Code: backend.Code(n), Key: key, Message: "as \u201casked\u201d", Answered: 2, Owners: 5, Index: 7}
	case key == "plain":
		return fmt.Errorf("an error without a code")
	case key == "crash":
		os.Exit(3)
	case key == "panic":
		panic("as asked")
	case key == "hang":
		m.hung.Add(1)
		select {
		case <-ctx.Done():
			m.canceled.Add(1)
			return &backend.Error{Code: late, Key: key, Message: "the owners are slow", Answered: 1, Owners: 3}
		case <-m.ended:
			return backend.Errorf(backend.Closed, key, "closed while it hung")
		}
	case key == "deaf":
		m.hung.Add(1)
		<-m.ended
	}
	return nil
}

func (m *faultyStore) Ping() {
	if m.deadlocked.Load() {
		<-m.ended
	}
}

func (m *faultyStore) StopTimeout() time.Duration { return m.stopTimeout }

func (m *faultyStore) Stop(ctx context.Context) error {
	if err := m.record("stopped_file", "stopping\n"); err != nil {
		return err
	}
	switch m.config["stop"] {
	case "fail":
		return backend.Errorf(backend.NoQuorum, "", "too few members are here")
	case "wait":
		<-ctx.Done()
		if err := m.record("stopped_file", ctx.Err().Error()+"\n"); err != nil {
			return err
		}
		return backend.Errorf(backend.NoQuorum, "", "gave up: %w", ctx.Err())
	case "deaf":
		select {}
	}
	return m.record("stopped_file", "stopped\n")
}

// record appends a line to the file that a setting names.
func (m *faultyStore) record(setting, line string) error {
	file := m.config[setting]
	if file == "" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line)
	return errors.Join(err, f.Close())
}

func (m *faultyStore) Close() error {
	m.once.Do(func() { close(m.ended) })
	switch m.config["close"] {
	case "fail":
		return backend.Errorf(backend.Internal, "", "the disk is full")
	case "wait":
		select {}
	}
	if file := m.config["closed_file"]; file != "" {
		if err := os.WriteFile(file, []byte("closed"), 0o600); err != nil {
			return err
		}
	}
	return m.Store.Close()
}

// fakeAdmin returns fixed answers.
type fakeAdmin struct{}

func (fakeAdmin) Status(context.Context) (*ringadmin.Status, error) {
	return &ringadmin.Status{Name: "a", Role: "client", State: "serving", Epoch: 1<<64 - 1, Quorum: true, UptimeSeconds: 1.5}, nil
}

func (fakeAdmin) Members(context.Context) ([]ringadmin.Member, error) {
	return []ringadmin.Member{{Name: "a", State: "alive"}, {Name: "b", State: "dead"}}, nil
}

func (fakeAdmin) Ring(context.Context) (*ringadmin.Ring, error) {
	return nil, backend.Errorf(backend.NotReady, "", "the ring is not known yet")
}

func (fakeAdmin) Locate(_ context.Context, key string) (*ringadmin.Location, error) {
	return &ringadmin.Location{Key: key, Points: []string{"00ff"}, Owners: []ringadmin.OwnerCopy{{Name: "a", Index: 1 << 52, Live: true}}}, nil
}

func (fakeAdmin) Leave(ctx context.Context) error {
	if _, ok := ctx.Deadline(); ok {
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func (fakeAdmin) Remove(_ context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	if !slices.Contains(req.Names, "b") {
		return nil, backend.Errorf(backend.Invalid, "", "there is no member %q", req.Names)
	}
	return &ringadmin.RemoveReport{Epoch: 1<<64 - 1, Survivors: []string{fmt.Sprint(req.Force, req.Confirm)}, AtRisk: 0.5, Missing: req.Names}, nil
}

func (fakeAdmin) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	if _, ok := ctx.Deadline(); ok {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return &ringadmin.VerifyPage{Keys: q.Limit, More: q.Repair, Next: "<" + q.After + ">", Problems: []ringadmin.KeyProblem{{Key: "k", Missing: []string{"b"}, Copies: 1, Owners: 2}}}, nil
}
