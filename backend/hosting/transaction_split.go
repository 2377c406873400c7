package hosting

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// SplitOffNewKey is for a host that caches a new encryption key or salt as soon as its Put has succeeded, and keeps it
// if the transaction then fails. Call it after each Put, and commit the result before the host learns of that Put.
//
// If the Put has created such a key, SplitOffNewKey moves it into a transaction of its own, together with the key's
// archive. t then reads both as if they had been stored before it began. Otherwise it returns nil, as it does if t has
// listed keys, or does not read from a mirror.
func (t *Tx) SplitOffNewKey(ctx context.Context, key string) *Tx {
	if !hostkeys.IsCachedOnceCreated(key) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == txEnded || t.writes.latest[key].Verb != backend.VerbSet {
		return nil
	}
	source, ok := t.sourceFor(ctx, key).(*viewTx)
	if !ok || len(source.listings) > 0 {
		return nil
	}
	if old, err := source.view.Get(key); err != nil || old != nil {
		return nil
	}

	split := t.s.Begin(false)
	splitSource := newViewTx(split.txBase, source.view)
	split.state, split.source = txReading, splitSource
	for _, moved := range []string{key, hostkeys.ArchiveOf(key)} {
		op, wrote := t.writes.remove(moved)
		if !wrote {
			continue
		}
		_ = split.writes.add(op) // It has fit into t.
		// Both count as having read the key. So split fails if another has created it, and t if split has failed.
		splitSource.keys[moved], source.keys[moved] = true, true
	}
	source.view = source.view.With(changesOf(split.writes.all())...)
	source.written = source.view
	return split
}
