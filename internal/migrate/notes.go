package migrate

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A move must delete the keys that its earlier imports have written and the server has deleted since, but none of another
// program. The names cannot tell them apart, so each of those imports first notes its keys below hostkeys.MoveNotes.
// A note is a sequence of hashes, and is named after its content, so it never replaces another.

// A nameHash stands for the name of a key.
type nameHash uint64

const (
	nameHashSize = 8
	// maxNoteSize bounds the value of a note, which then stands for 32,768 keys.
	maxNoteSize = 256 << 10
)

func hashName(key string) nameHash {
	sum := sha256.Sum256([]byte(key))
	return nameHash(binary.BigEndian.Uint64(sum[:]))
}

func (m *Import) isNoted(key string) bool {
	_, found := slices.BinarySearch(m.noted, hashName(key))
	return found
}

// lacksNotes reports whether the move continues a copy that has kept none, such as an import of version 0.7.0.
func (m *Import) lacksNotes() bool { return m.resumed && len(m.noted) == 0 }

// isFromEarlierImport reports whether a resumed move may delete a key.
func (m *Import) isFromEarlierImport(key string) bool {
	if m.lacksNotes() {
		return hostkeys.IsServerKey(strings.TrimPrefix(key, m.Prefix))
	}
	return m.isNoted(key)
}

func (m *Import) readNotes(ctx context.Context) error {
	m.noted = nil
	q := backend.ListQuery{Prefix: m.Prefix + hostkeys.MoveNotes, Values: true}
	_, err := walkPages(ctx, m.Backend, m.Timeout, q, func(it *backend.ListItem) error {
		for rest := it.Entry.Value; len(rest) >= nameHashSize; rest = rest[nameHashSize:] {
			m.noted = append(m.noted, nameHash(binary.BigEndian.Uint64(rest)))
		}
		return nil
	})
	slices.Sort(m.noted)
	return err
}

// note adds the keys of the source to the notes, and those that are about to be deleted. It precedes the mark, so a mark
// has either complete notes or none.
func (m *Import) note(ctx context.Context) error {
	if !m.isMove() || !m.needsMark() || m.lacksNotes() {
		return nil
	}
	var hashes []byte
	add := func(key string) {
		if !m.isNoted(key) {
			hashes = binary.BigEndian.AppendUint64(hashes, uint64(hashName(key)))
		}
	}
	for i := range m.items {
		add(m.items[i].key)
	}
	for _, extra := range m.extras {
		add(extra.key)
	}
	perNote := max(min(maxNoteSize, m.Backend.Limits().MaxValueSize)/nameHashSize, 1)
	for value := range slices.Chunk(hashes, perNote*nameHashSize) {
		key := fmt.Sprintf("%s%s%.16x", m.Prefix, hostkeys.MoveNotes, sha256.Sum256(value))
		_, err := withRetry(ctx, m.Timeout, func(ctx context.Context) (uint64, error) {
			return m.Backend.Put(ctx, key, value, backend.PutOptions{If: backend.IfIndex(0)})
		})
		if err != nil && backend.CodeOf(err) != backend.Conflict {
			return fmt.Errorf("write %q, which notes the keys of the import: %w", key, err)
		}
	}
	return nil
}

func (m *Import) deleteNotes(ctx context.Context) error {
	q := backend.ListQuery{Prefix: m.Prefix + hostkeys.MoveNotes}
	_, err := walkPages(ctx, m.Backend, m.Timeout, q, func(it *backend.ListItem) error { return m.deleteOwn(ctx, it.Name) })
	return err
}
