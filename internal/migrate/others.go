package migrate

import (
	"context"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Others is the policy for extra keys: keys that the backend has under the prefix but the source does not.
type Others string

// The policies for extra keys. A Vault would revive tokens, leases and policies that were deleted at the
// source, so RefuseOthers is the default for its keys. KeepOthers is the default for all other keys.
const (
	// RefuseOthers writes nothing if there are extra keys.
	RefuseOthers Others = "refuse"
	// KeepOthers keeps and counts them.
	KeepOthers Others = "keep"
	// DeleteOthers deletes them after all keys are written, unless they have been modified in the meantime.
	DeleteOthers Others = "delete"
)

// AllOthers returns the policies that an Import accepts.
func AllOthers() []Others { return []Others{RefuseOthers, KeepOthers, DeleteOthers} }

// extraKey is a key that is not in the source, with its modify index.
type extraKey struct {
	key     string
	index   uint64
	outcome Outcome
}

// forEachExtra calls found for every key under the prefix that is not in the source. It skips a Vault's
// storage-specific keys, such as its HA lock, and the keys that the selection would leave out.
func (m *Import) forEachExtra(ctx context.Context, found func(key string) error) error {
	next, q := 0, backend.ListQuery{Prefix: m.Prefix}
	if m.Strip == "" {
		q.Prefix += m.Only
	}
	_, err := walkPages(ctx, m.Backend, m.Timeout, q, func(it *backend.ListItem) error {
		for next < len(m.items) && m.items[next].key < it.Name {
			next++
		}
		switch {
		case next < len(m.items) && m.items[next].key == it.Name:
			return nil
		case !m.selects(m.Strip + strings.TrimPrefix(it.Name, m.Prefix)):
			return nil
		case m.from.vault && isStorageSpecific(strings.TrimPrefix(it.Name, m.Prefix)):
			return nil
		}
		return found(it.Name)
	})
	return err
}

// planOthers applies the policy to the extra keys and records the result.
func (m *Import) planOthers(ctx context.Context) error {
	err := m.forEachExtra(ctx, func(key string) error {
		switch m.Others {
		case RefuseOthers:
			m.report.Refused.add(key, "not in the source")
			return nil
		case DeleteOthers:
			if len(m.items)+len(m.extras) == m.limit {
				return fmt.Errorf("%s and the keys to delete together exceed the limit of %d keys", m.Path, m.limit)
			}
			m.extras = append(m.extras, extraKey{key: key})
			m.report.Deleted++
		}
		m.report.Others.add(key, "not in the source")
		return nil
	})
	if err != nil || m.DryRun {
		return err
	}
	_, err = runWorkers(ctx, len(m.extras), m.readIndex, m.feedExtras(func(int) {}))
	return err
}

func (m *Import) readIndex(ctx context.Context, s *extraKey) error {
	e, err := m.get(ctx, s.key)
	if err != nil {
		return fmt.Errorf("read key %q before deleting it: %w", s.key, err)
	}
	if e != nil {
		s.index = e.ModifyIndex
	}
	return nil
}

// feedExtras returns a feed of the extra keys for runWorkers, which passes the number of finished jobs to show.
func (m *Import) feedExtras(show func(done int)) func(context.Context, chan<- *extraKey, func() int) error {
	return func(ctx context.Context, jobs chan<- *extraKey, done func() int) error {
		for i := range m.extras {
			select {
			case jobs <- &m.extras[i]:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			show(done())
		}
		return nil
	}
}

// deleteOthers deletes the extra keys that planOthers selected.
func (m *Import) deleteOthers(ctx context.Context) error {
	todo := m.report.Deleted
	if m.DryRun || todo == 0 {
		return nil
	}
	done, err := runWorkers(ctx, todo, m.delete, m.feedExtras(func(done int) { m.Show(Progress{Doing: "deleted", Keys: done, Of: todo}) }))
	if err != nil {
		return fmt.Errorf("all keys were written, but only %d%s of %s were deleted: %w; run it again to resume",
			done, m.perhaps(), countKeys(todo), err)
	}
	return nil
}

// delete deletes a key, provided that it is unchanged since it was read. After an indeterminate attempt,
// the key may already be gone.
func (m *Import) delete(ctx context.Context, s *extraKey) error {
	if s.index == 0 { // it was already gone when it was read
		s.outcome = Done
		return nil
	}
	for try := 0; ; try++ {
		_, err := withRetry(ctx, m.Timeout, func(ctx context.Context) (struct{}, error) {
			err := m.Backend.Delete(ctx, s.key, backend.DeleteOptions{If: backend.IfIndex(s.index)})
			s.outcome.note(err)
			return struct{}{}, err
		})
		if backend.CodeOf(err) != backend.Conflict {
			return err
		}
		switch current, getErr := m.get(ctx, s.key); {
		case getErr != nil:
			return getErr
		case current == nil:
			s.outcome = Done
			return nil
		case current.ModifyIndex != s.index:
			return fmt.Errorf("modified concurrently by another client: %w", err)
		case try == maxRetries:
			return err
		}
	}
}

// verifyOthers checks that no extra keys have appeared, unless the policy allows them.
func (m *Import) verifyOthers(ctx context.Context) error {
	if m.Others == KeepOthers {
		return nil
	}
	came := 0
	err := m.forEachExtra(ctx, func(key string) error {
		came++
		m.report.Refused.add(key, "not in the source, and appeared during the import")
		return nil
	})
	if err == nil && came > 0 {
		err = fmt.Errorf("%s not in the source appeared during the import: another client is writing here", countKeys(came))
	}
	return err
}

func (m *Import) get(ctx context.Context, key string) (*backend.Entry, error) {
	return withRetry(ctx, m.Timeout, func(ctx context.Context) (*backend.Entry, error) {
		return m.Backend.Get(ctx, key, backend.GetOptions{})
	})
}
