package memory

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// DefaultChangeLogSize is the number of changes that a new Store remembers for Changes.
const DefaultChangeLogSize = 16384

var _ backend.ChangeFeed = (*Store)(nil)

// A changeLog holds the keys of the most recent changes. A position is the number of changes that precede
// it. The store's mu guards the log.
type changeLog struct {
	size  int      // The maximum length of keys.
	first uint64   // The position of keys[0].
	keys  []string // Oldest first.
}

// end returns the position of the next change.
func (l *changeLog) end() uint64 { return l.first + uint64(len(l.keys)) }

// add logs a change of key and returns its position.
func (l *changeLog) add(key string) uint64 {
	l.keys = append(l.keys, key)
	l.trim()
	return l.end() - 1
}

// trim drops the changes that exceed the log's size.
func (l *changeLog) trim() {
	if n := len(l.keys) - l.size; n > 0 {
		clear(l.keys[:n])
		l.keys = l.keys[n:]
		l.first += uint64(n)
	}
}

// read returns up to backend.MaxChangedKeys keys under prefix that changed at or after from, in order, and
// the position of the first change that it left out.
func (l *changeLog) read(prefix string, from uint64) (keys []string, next uint64) {
	seen := map[string]bool{}
	for next = from; next < l.end(); next++ {
		if key := l.keys[next-l.first]; strings.HasPrefix(key, prefix) && !seen[key] {
			if len(seen) == backend.MaxChangedKeys {
				break
			}
			seen[key] = true
		}
	}
	return slices.Sorted(maps.Keys(seen)), next
}

// SetChangeLogSize sets the number of changes that the store remembers, and forgets older ones at once.
// Changes fails with TooOld for a cursor that is further behind, so a test can use a small size to provoke
// that error. A size below 1 counts as 1.
func (s *Store) SetChangeLogSize(size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log.size = max(size, 1)
	s.log.trim()
}

// Changes returns the keys that changed since a cursor; see backend.ChangeFeed. It reports no key that has
// not changed, and each change only once. q.Wait is measured with the store's clock.
func (s *Store) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if err := s.limits.CheckChanges(q); err != nil {
		return nil, err
	}
	if err := backend.CheckContext(ctx, q.Prefix); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(q.Prefix); err != nil {
		return nil, err
	}
	if q.Cursor == "" {
		return &backend.ChangesResult{Cursor: s.cursor(q.Prefix, s.log.end())}, nil
	}
	from, err := s.position(q.Prefix, q.Cursor)
	if err != nil {
		return nil, err
	}
	res, err := s.changesSince(q, from)
	if err != nil || len(res.Keys) > 0 || q.Wait == 0 {
		return res, err
	}
	if from, err = s.awaitChange(ctx, q); err != nil {
		return nil, err
	}
	return s.changesSince(q, from)
}

// changesSince returns the changes under q.Prefix at or after a position. The caller holds mu.
func (s *Store) changesSince(q backend.ChangesQuery, from uint64) (*backend.ChangesResult, error) {
	prefix := q.Prefix
	if from < s.log.first {
		// The message must not say how far behind the cursor is, because that counts changes to keys that the
		// caller may not be allowed to read.
		return nil, backend.Errorf(backend.TooOld, prefix, "the store remembers only the last %d changes, and the cursor is further behind; get a new cursor and read the keys again", s.log.size)
	}
	keys, next := s.log.read(prefix, from)
	res := &backend.ChangesResult{Keys: keys, Cursor: s.cursor(prefix, next), More: next < s.log.end()}
	if q.Entries {
		res.Entries = s.firstEntries(keys)
	}
	return res, nil
}

// firstEntries returns the entries of as many keys as a result has room for. The caller holds mu.
func (s *Store) firstEntries(keys []string) map[string]*backend.Entry {
	entries, room := map[string]*backend.Entry{}, backend.MaxChangedBytes
	for _, key := range keys {
		e := s.entries[key]
		if e != nil {
			room -= len(e.Value)
		}
		if room < 0 {
			break
		}
		entries[key] = e.Clone()
	}
	return entries
}

// awaitChange waits for the next change under q.Prefix and returns its position, or the end of the log once
// q.Wait or the deadline has passed. Changes of other keys therefore cannot make a waiting call's cursor too old. The
// caller holds mu for writing, which awaitChange releases while it waits.
func (s *Store) awaitChange(ctx context.Context, q backend.ChangesQuery) (uint64, error) {
	w, err := s.waiters.forPrefix(q.Prefix)
	if err != nil {
		return 0, err
	}
	timeout := s.after(q.Wait, func() { s.waiters.wakeOne(w, s.log.end()) })
	s.mu.Unlock()
	s.wait(ctx, w)
	s.mu.Lock()
	if err := s.checkOpen(q.Prefix); err != nil {
		return 0, err
	}
	s.cancel(timeout)
	if err := ctx.Err(); err == context.Canceled {
		return 0, backend.Errorf(backend.Canceled, q.Prefix, "the context ended while the call was waiting for changes; call again with the same cursor: %w", err)
	}
	return w.position, nil
}

// A cursor is cursorTag followed by these fields in base64: the store's ID, a hash of the prefix and the
// position, with 8 bytes each, and a CRC-32 of them.
const (
	cursorTag  = "m"
	cursorBody = 24
)

var cursorEncoding = base64.RawURLEncoding.Strict()

// newStoreID returns the random number that distinguishes a store's cursors from those of other stores.
func newStoreID() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

func hashPrefix(prefix string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(prefix))
	return h.Sum64()
}

// cursor encodes a position in the feed of prefix.
func (s *Store) cursor(prefix string, position uint64) backend.Cursor {
	b := binary.BigEndian.AppendUint64(nil, s.id)
	b = binary.BigEndian.AppendUint64(b, hashPrefix(prefix))
	b = binary.BigEndian.AppendUint64(b, position)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return backend.Cursor(cursorTag + cursorEncoding.EncodeToString(b))
}

// position decodes a cursor that this store returned for prefix. The caller holds mu.
func (s *Store) position(prefix string, c backend.Cursor) (uint64, error) {
	invalid := func(why string) (uint64, error) {
		return 0, backend.Errorf(backend.Invalid, prefix, "the cursor %s; pass the cursor of the last result for this prefix unchanged, or start without one", why)
	}
	text, tagged := strings.CutPrefix(string(c), cursorTag)
	b, err := cursorEncoding.DecodeString(text)
	switch {
	// The decoder skips line breaks, so the length of the text needs its own check.
	case !tagged || err != nil || len(b) != cursorBody+crc32.Size || len(text) != cursorEncoding.EncodedLen(len(b)),
		crc32.ChecksumIEEE(b[:cursorBody]) != binary.BigEndian.Uint32(b[cursorBody:]):
		return invalid("is damaged, or does not come from a memory store")
	case binary.BigEndian.Uint64(b) != s.id:
		return invalid("belongs to another store")
	case binary.BigEndian.Uint64(b[8:]) != hashPrefix(prefix):
		return invalid("belongs to another prefix")
	}
	position := binary.BigEndian.Uint64(b[16:])
	if position > s.log.end() {
		return invalid("points past the latest change")
	}
	return position, nil
}
