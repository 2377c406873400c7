package migrate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// While it copies a Vault's storage, an import sets the same mark as operator migrate. The mark keeps servers from
// starting, shows in status, and is in any snapshot that is saved meanwhile.

// copiesServer reports whether the import writes the whole storage of a server.
func (m *Import) copiesServer() bool {
	isKeyring := func(it item) bool { return it.key == m.Prefix+hostkeys.Keyring }
	return m.from.vault && !m.DryRun && (m.Ahead || slices.ContainsFunc(m.items, isKeyring))
}

// isMove reports whether the import is part of a move from Raft storage.
func (m *Import) isMove() bool { return m.Ahead || m.Format == VaultRaft }

// resume lets a move replace what an earlier import has written, if no server can have used that yet.
func (m *Import) resume(ctx context.Context) error {
	if !m.isMove() {
		return nil
	}
	if !m.from.vault {
		return fmt.Errorf("-ahead applies only to the storage of Vault or OpenBao, such as %s", VaultSnapshot)
	}
	mark, err := m.get(ctx, m.Prefix+hostkeys.Migration)
	if mark == nil || !hostkeys.IsDestinationMark(mark.Value) {
		return err
	}
	keyring, err := m.get(ctx, m.Prefix+hostkeys.Keyring)
	if err != nil || keyring != nil { // A server that was already running ignores the mark.
		return err
	}
	m.Overwrite, m.resumed = true, true
	m.Others, m.foreign = DeleteOthers, m.Others
	return m.readNotes(ctx)
}

// needsMark reports whether the import leaves the storage of a server incomplete, for a while or until the move.
func (m *Import) needsMark() bool { return m.copiesServer() && (m.Ahead || m.changes("")) }

// mark sets the mark before the first change, unless there is one.
func (m *Import) mark(ctx context.Context) error {
	if !m.needsMark() {
		return nil
	}
	key := m.Prefix + hostkeys.Migration
	_, err := withRetry(ctx, m.Timeout, func(ctx context.Context) (uint64, error) {
		return m.Backend.Put(ctx, key, hostkeys.DestinationMark(time.Now()), backend.PutOptions{If: backend.IfIndex(0)})
	})
	if err != nil && backend.CodeOf(err) != backend.Conflict {
		return fmt.Errorf("write %q, which marks the import as unfinished: %w", key, err)
	}
	return nil
}

// unmark removes the mark of this import, or of an earlier copy that it has completed.
func (m *Import) unmark(ctx context.Context) error {
	if !m.copiesServer() || m.Ahead {
		return nil
	}
	key := m.Prefix + hostkeys.Migration
	mark, err := m.get(ctx, key)
	if err == nil {
		err = m.deleteNotes(ctx)
	}
	if err == nil && mark != nil && hostkeys.IsDestinationMark(mark.Value) {
		err = m.deleteOwn(ctx, key)
	}
	if err != nil {
		m.report.Verified = false // The last line of the output must not look like success.
		return fmt.Errorf("all keys were written, but %q still keeps servers from starting: %w; run it again", key, err)
	}
	return nil
}

// deleteOwn deletes the mark or a note.
func (m *Import) deleteOwn(ctx context.Context, key string) error {
	_, err := withRetry(ctx, m.Timeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, m.Backend.Delete(ctx, key, backend.DeleteOptions{})
	})
	return err
}
