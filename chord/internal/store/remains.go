package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Remains is what can still be read of a stopped member's data directory. It is not safe for concurrent use.
type Remains struct {
	// ID is zero, and Configuration is nil, if it is lost or was never stored.
	ID            ring.ID
	Configuration *ring.Configuration
	// State is the directory's own boot count and progress. Peers is what it has seen of the others.
	State  PeerState
	Peers  map[ring.ID]PeerState
	Fences []register.FenceEntry
	Votes  [][]byte
	// Lost is not nil if any cell may be missing or outdated. Otherwise that is possible only in Holes, each
	// of which reaches from its first key to just before its second. An empty second key is no limit.
	Lost  error
	Holes [][2]string

	store *Store // never opened; it supplies paths and options
	locks []io.Closer
	files remainingFiles
}

// OpenRemains reads a data directory, or a store that was set aside, however damaged it is. It writes nothing.
// It returns ErrInUse if a member in another process has the directory open.
func OpenRemains(ctx context.Context, dir string) (*Remains, error) {
	s := &Store{dir: newDirectory(vfs.Default, dir), log: hclog.NewNullLogger(), running: ctx}
	s.damage.init(s)
	s.volume = newVolume(s.dir)
	s.disk = newDisk(s.volume)
	r := &Remains{store: s, files: remainingFiles{store: s}}
	if err := r.open(); err != nil {
		r.Close()
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	return r, nil
}

// Close unlocks the directory.
func (r *Remains) Close() {
	for _, lock := range r.locks {
		lock.Close() // read-only
	}
}

func (r *Remains) open() error {
	d := r.store.dir
	if _, err := d.fs.List(d.path); err != nil {
		return err
	}
	if d.lacksDatabase(d.path) {
		return fmt.Errorf("it has no subdirectory %s; specify a member's data_dir, or a store in it such as %s", databaseName, asideNames[0])
	}
	for _, path := range []string{d.join(lockName), r.store.tablePath(lockName)} {
		if lock, err := lockShared(path); err == nil {
			r.locks = append(r.locks, lock)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	text, err := readFile(d.fs, d.join(formatName), maxFormatFile)
	if err == nil {
		d.format, err = parseFormat(text)
	}
	if errors.Is(err, errOtherVersion) || errors.Is(err, fs.ErrPermission) {
		return err // a damaged FORMAT file affects no row
	}
	if err := r.files.find(); err != nil {
		return err
	}
	if err := r.load(); err != nil {
		return err
	}
	if r.Lost != nil {
		r.files.distrustManifest()
		return r.load()
	}
	if d.format.State == stateRefused {
		r.Lost = errors.New("the ring has rejected it as an old copy")
	}
	return nil
}

// load reads all vital rows, and checks as Open does that no writes are missing.
func (r *Remains) load() error {
	r.State, r.Peers, r.Fences, r.Votes, r.Holes = PeerState{}, map[ring.ID]PeerState{}, nil, nil, nil
	lose := func(err error) { r.Lost = cmp.Or(r.Lost, err) }
	lose(r.files.fault)
	for _, t := range r.files.tables {
		if t.loses(vitalRows...) {
			lose(fmt.Errorf("%s is damaged, and may have held votes, fences or configurations", t.file))
		}
		for _, h := range t.holes {
			if h.overlaps(cellRows) {
				h = h.clip(cellRows)
				r.Holes = append(r.Holes, [2]string{h.start[1:], h.end[1:]})
			}
		}
	}
	var batches []string
	for _, rows := range vitalRows {
		for row, err := range r.files.rows(rows) {
			if err != nil {
				return err
			}
			if lose(r.loadRow(row.key[0], []byte(row.key[1:]), row.value)); row.key[0] == tableBatch {
				batches = append(batches, row.key[1:])
			}
		}
	}
	var last uint64
	switch {
	case len(batches) == 0:
		lose(r.files.checkSequence())
	case len(batches) == 2 && batches[0] == "" && len(batches[1]) == 8:
		last = binary.BigEndian.Uint64([]byte(batches[1]))
	default:
		lose(errLostWrites)
	}
	b, _ := readFile(vfs.Default, r.store.dir.join(receiptName), receiptBytes) // optional, as in receipt.check
	if node, batch := parseReceipt(b); node != nil {
		if r.ID = cmp.Or(r.ID, ring.NodeID(node)); r.ID == ring.NodeID(node) && batch > last {
			lose(errLostWrites)
		}
	} else if !r.files.hasLog {
		lose(errLostWrites)
	}
	if r.State.Boot == 0 {
		lose(errNoIdentity)
	}
	return nil
}

var errLostWrites = errors.New("it has lost writes with a log or a part of the manifest")

func (r *Remains) loadRow(table byte, key, value []byte) error {
	switch table {
	case tableIdentity:
		id, err := decodeIdentity(value)
		if err == nil {
			r.ID, r.State.Boot = ring.NodeID(id.Node), id.Boot
		}
		return err
	case tableConfiguration:
		conf, err := ring.DecodeConfiguration(value)
		if err == nil {
			r.Configuration = conf
		}
		return err
	case tableMark:
		mark, err := decodeMark(value)
		r.State.Progress += mark.HighWater
		return err
	case tableBatch:
		if len(key) > 0 && len(value) == 9 {
			r.State.Progress += binary.BigEndian.Uint64(value[1:])
		}
	case tablePeer:
		id, state, err := decodePeer(key, value)
		if err == nil {
			r.Peers[id] = state
		}
		return err
	case tableFence:
		e, err := register.DecodeFenceEntry(value)
		if err == nil {
			r.Fences = append(r.Fences, e)
		}
		return err
	case tableVote:
		r.Votes = append(r.Votes, value)
	}
	return nil
}

// Cells yields the readable cells in [from, to), encoded and in order. An empty to is no limit. If it cannot
// finish, it sets *failed. The caller may keep the cells, but must not modify them.
func (r *Remains) Cells(from, to string, failed *error) iter.Seq2[string, []byte] {
	keys := span{cellRows.start + from, cellRows.start + to}
	if to == "" {
		keys.end = cellRows.end
	}
	return func(yield func(string, []byte) bool) {
		for row, err := range r.files.rows(keys) {
			if err != nil {
				*failed = fmt.Errorf("data directory %s: %w", r.store.dir.path, err)
			}
			if err != nil || !yield(row.key[1:], row.value) {
				return
			}
		}
	}
}
