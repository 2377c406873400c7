package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// PeerState is the latest state of another member's data directory that this member has seen.
type PeerState struct {
	// Boot and Started identify the latest admitted incarnation. Twice is set if two had that Boot.
	Boot, Started uint64
	Twice         bool
	// Progress is the highest Store.Progress that the member has announced.
	Progress uint64
}

// peerDelay is how long a PeerState waits for a batch before it gets one of its own.
const peerDelay = time.Second

var restoredKey = []byte{tableRestored}

// peerTable holds the states of the other members.
type peerTable struct {
	store *Store

	mu      sync.Mutex
	states  map[ring.ID]PeerState
	unsaved map[ring.ID]bool
	timer   *time.Timer // calls saveIfIdle; nil unless the store is open and on a disk
}

// Peers returns what SetPeer has recorded.
func (s *Store) Peers() map[ring.ID]PeerState { return s.peers.all() }

func (p *peerTable) all() map[ring.ID]PeerState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.states)
}

// SetPeer records the state of another member, or forgets that member if state is zero. It does not wait. The
// record is durable no later than any write that follows, such as the drop of a tombstone.
func (s *Store) SetPeer(id ring.ID, state PeerState) { s.peers.set(id, state) }

func (p *peerTable) set(id ring.ID, state PeerState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.states[id] == state {
		return
	}
	if len(p.unsaved) == 0 && p.timer != nil {
		p.timer.Reset(peerDelay)
	}
	p.states[id], p.unsaved[id] = state, true
	if state == (PeerState{}) {
		delete(p.states, id)
	}
}

func (p *peerTable) startSaving() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.store.opts.Memory {
		p.timer = time.AfterFunc(peerDelay, p.saveIfIdle)
	}
}

// saveIfIdle queues an empty batch for the unsaved states, unless that is likely to delay a write.
func (p *peerTable) saveIfIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.timer == nil || len(p.unsaved) == 0:
	case p.store.Syncing() > 0:
		p.timer.Reset(peerDelay)
	default:
		p.store.Commit(0, nil, func(uint64, error) {})
	}
}

// stopSaving queues a last batch if any states are unsaved.
func (p *peerTable) stopSaving() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
	if len(p.unsaved) > 0 {
		p.store.Commit(0, nil, func(uint64, error) {})
	}
}

// addTo adds the unsaved states to a batch.
func (p *peerTable) addTo(b *pebble.Batch) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.unsaved {
		key := append([]byte{tablePeer}, id.Bytes()...)
		if state, known := p.states[id]; known {
			row, encodeErr := binary.Append([]byte{rowVersion}, binary.BigEndian, state)
			err = errors.Join(err, encodeErr, b.Set(key, row, nil))
		} else {
			err = errors.Join(err, b.Delete(key, nil))
		}
	}
	clear(p.unsaved)
	return err
}

func decodePeer(key, row []byte) (ring.ID, PeerState, error) {
	var state PeerState
	id, err := ring.IDFromBytes(key)
	if err != nil || len(row) != 1+binary.Size(state) || row[0] != rowVersion {
		return id, state, fmt.Errorf("invalid state of a peer: %d bytes, not a row of version %d", len(row), rowVersion)
	}
	_, err = binary.Decode(row[1:], binary.BigEndian, &state)
	return id, state, err
}

// load reads the states, or discards them in b if Options.Restored is new.
func (p *peerTable) load(b *pebble.Batch) error {
	p.states, p.unsaved = map[ring.ID]PeerState{}, map[ring.ID]bool{}
	restored, err := p.newlyRestored()
	if err != nil {
		return err
	}
	err = p.store.forEachRow(tablePeer, nil, func(key, row []byte) error {
		id, state, err := decodePeer(key, row)
		p.states[id] = state
		return err
	})
	if err != nil || !restored {
		return err
	}
	if len(p.states) > 0 {
		p.store.log.Warn("restored_disks has a new label, so this member accepts the others' data directories as they are now, however old", "label", p.store.opts.Restored)
	}
	for id := range p.all() {
		p.set(id, PeerState{})
	}
	// If the start ends here, the next one still finds the label new.
	if p.store.dir.format.State == stateRefused {
		if err := p.store.dir.markReady(); err != nil {
			return err
		}
	}
	return b.Set(restoredKey, []byte(p.store.opts.Restored), nil)
}

// newlyRestored reports whether Options.Restored has yet to take effect.
func (p *peerTable) newlyRestored() (bool, error) {
	last := ""
	err := p.store.forEachRow(tableRestored, nil, func(_, label []byte) error {
		last = string(label)
		return nil
	})
	return p.store.opts.Restored != "" && p.store.opts.Restored != last, err
}
