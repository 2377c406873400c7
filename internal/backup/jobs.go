package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Jobs holds the state that the nodes of a ring share; see chord.Node.JobState.
type Jobs interface {
	JobState(ctx context.Context, job string) (*backend.Entry, error)
	SwapJobState(ctx context.Context, job string, state []byte, index uint64) error
}

// readJob decodes a job's state into v, and returns its index, which is 0 if it has none.
func readJob(ctx context.Context, jobs Jobs, job string, v any) (uint64, error) {
	e, err := jobs.JobState(ctx, job)
	if err != nil || e == nil {
		return 0, err
	}
	if err := json.Unmarshal(e.Value, v); err != nil {
		return 0, fmt.Errorf("decode the state: %w", err)
	}
	return e.ModifyIndex, nil
}

// writeJob replaces a job's state with v, if its index is still index.
func writeJob(ctx context.Context, jobs Jobs, job string, v any, index uint64) error {
	value, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return jobs.SwapJobState(ctx, job, value, index)
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:6])
}

func isConflict(err error) bool {
	code := backend.CodeOf(err)
	return code == backend.Conflict || code == backend.TxnConflict
}

// LocalJobs keeps the state in memory, for a schedule that takes turns with nobody. The zero value is ready for use.
type LocalJobs struct {
	mu     sync.Mutex
	states map[string]*backend.Entry
}

// JobState implements Jobs.
func (l *LocalJobs) JobState(_ context.Context, job string) (*backend.Entry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.states[job], nil
}

// SwapJobState implements Jobs.
func (l *LocalJobs) SwapJobState(_ context.Context, job string, state []byte, index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.states[job]; old != nil && old.ModifyIndex != index {
		return backend.ErrConflict
	}
	if l.states == nil {
		l.states = map[string]*backend.Entry{}
	}
	l.states[job] = &backend.Entry{Value: state, ModifyIndex: index + 1}
	return nil
}
