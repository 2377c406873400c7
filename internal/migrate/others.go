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

// scopeQuery returns the query for the keys among which any may be extra.
func (m *Import) scopeQuery() backend.ListQuery {
	if m.Strip == "" {
		return backend.ListQuery{Prefix: m.Prefix + m.Only}
	}
	return backend.ListQuery{Prefix: m.Prefix}
}

// isExtra reports whether a key of the scope that is not in the source counts as extra. A Vault's storage-specific keys,
// such as its HA lock, do not, and neither do the keys that the selection would leave out.
func (m *Import) isExtra(key string) bool {
	if m.foreign == KeepOthers && !m.isFromEarlierImport(key) {
		return false
	}
	key = strings.TrimPrefix(key, m.Prefix)
	return m.selects(m.Strip+key) && !(m.from.vault && isStorageSpecific(key))
}

// noteExtra records an extra key that the first comparison has found.
func (m *Import) noteExtra(it *backend.ListItem) error {
	if m.foreign == RefuseOthers && !m.isFromEarlierImport(it.Name) {
		m.refusedForeign.add(it.Name, "not in the source")
		return nil
	}
	m.report.Others.add(it.Name, "not in the source")
	if m.Others != DeleteOthers {
		return nil
	}
	if len(m.items)+len(m.extras) == m.limit {
		return fmt.Errorf("%s and the keys to delete together exceed the limit of %d keys", m.Path, m.limit)
	}
	m.extras = append(m.extras, extraKey{key: it.Name, index: it.Entry.ModifyIndex})
	return nil
}

// planOthers applies the policy to the extra keys.
func (m *Import) planOthers(ctx context.Context) error {
	switch m.Others {
	case KeepOthers:
		return m.forEachExtra(ctx, func(key string) error {
			m.report.Others.add(key, "not in the source")
			return nil
		})
	case DeleteOthers:
		m.report.Deleted = len(m.extras)
		m.report.Refused.addAll(m.refusedForeign)
	case RefuseOthers:
		m.report.Refused.addAll(m.report.Others)
		m.report.Others = Problems{}
	}
	return nil
}

// forEachExtra calls found for every extra key. They may be far more than the source has, so it reads only their names.
func (m *Import) forEachExtra(ctx context.Context, found func(key string) error) error {
	next := 0
	_, err := walkPages(ctx, m.Backend, m.Timeout, m.scopeQuery(), func(it *backend.ListItem) error {
		for next < len(m.items) && m.items[next].key < it.Name {
			next++
		}
		isInSource := next < len(m.items) && m.items[next].key == it.Name
		if !isInSource && m.isExtra(it.Name) {
			return found(it.Name)
		}
		return nil
	})
	return err
}

// deleteOthers deletes the extra keys that planOthers selected.
func (m *Import) deleteOthers(ctx context.Context) error {
	todo := m.report.Deleted
	if m.DryRun || todo == 0 {
		return nil
	}
	done, err := runWorkers(ctx, todo, m.delete, func(ctx context.Context, jobs chan<- *extraKey, done func() int) error {
		for i := range m.extras {
			select {
			case jobs <- &m.extras[i]:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			m.Show(Progress{Doing: "deleted", Keys: done(), Of: todo})
		}
		return nil
	})
	if err != nil {
		err = fmt.Errorf("only %d%s of %s were deleted: %w; run it again to resume", done, m.perhaps(), countKeys(todo), err)
	}
	if err != nil && m.Format != VaultRaft {
		return fmt.Errorf("all keys were written, but %w", err)
	}
	return err
}

// delete deletes a key, provided that it is unchanged since it was read. After an indeterminate attempt,
// the key may already be gone.
func (m *Import) delete(ctx context.Context, s *extraKey) error {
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

func (m *Import) get(ctx context.Context, key string) (*backend.Entry, error) {
	return withRetry(ctx, m.Timeout, func(ctx context.Context) (*backend.Entry, error) {
		return m.Backend.Get(ctx, key, backend.GetOptions{})
	})
}
