package hosting

import (
	"context"
	"hash/maphash"
	"path"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A standby that has fallen behind drops a change of identities without trying to read it, and so does one whose notices
// are stalled. Its mirror learns of the change anyway. If the standby has not read that value a little later, it reloads.

// identityPatience outlasts the 2 s within which a standby reads a changed bucket of identities, or never does.
const identityPatience = 3 * time.Second

// servedIdentities compares what a standby has read with what its mirror has. It is safe for concurrent use.
type servedIdentities struct {
	mu sync.Mutex
	// loaded has the folders that the standby has listed. It knows nothing of others, such as those of a sealed namespace.
	loaded map[string]bool
	served map[string]servedValue
	// changed holds when the mirror has seen a change that is yet to be checked. watched is set while a goroutine works through it.
	changed map[string]time.Time
	watched bool
}

type servedValue struct {
	hash uint64
	at   time.Time
}

var identitySeed = maphash.MakeSeed()

// noteListed records that a standby is loading a folder of identities.
func (i *servedIdentities) noteListed(folder string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.loaded == nil {
		i.loaded, i.served, i.changed = map[string]bool{}, map[string]servedValue{}, map[string]time.Time{}
	}
	i.loaded[folder] = true
}

// isLoaded reports whether a key is in such a folder. The caller holds i.mu.
func (i *servedIdentities) isLoaded(key string) bool {
	folder, _ := path.Split(key)
	return i.loaded[folder]
}

// NoteServed records the value of a key that a standby has read.
func (s *Store) NoteServed(key string, value []byte) {
	if !hostkeys.InIdentities(key) {
		return
	}
	i, served := &s.standby.identities, servedValue{maphash.Bytes(identitySeed, value), time.Now()}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.isLoaded(key) {
		i.served[key] = served
	}
}

// noteChanged is the function of mirror.Config.Changed.
func (s *Store) noteChanged(key string) {
	if !hostkeys.InIdentities(key) || !s.standby.reloads.isServing() {
		return
	}
	i := &s.standby.identities
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.isLoaded(key) {
		return
	}
	// A bucket that keeps changing must be checked too. The standby can read a change a little before the mirror has it.
	earlier, isPending := i.changed[key]
	if !isPending || earlier.Sub(i.served[key].at) < identityPatience {
		i.changed[key] = time.Now()
	}
	if !i.watched {
		i.watched = true
		s.spawn(s.watchIdentities)
	}
}

func (s *Store) watchIdentities(ctx context.Context) {
	for sleep.For(ctx, identityPatience/3) == nil && s.checkIdentities() {
	}
}

// checkIdentities asks for a reload if the standby has missed a change, and reports whether any is left to check.
func (s *Store) checkIdentities() bool {
	view, asOf := s.mirror.Load().Last()
	isLoading := s.standby.reloads.isLoading()
	i := &s.standby.identities
	i.mu.Lock()
	defer i.mu.Unlock()
	for key, at := range i.changed {
		served := i.served[key]
		switch {
		case isLoading: // The standby works through its notices afterward.
			i.changed[key] = time.Now()
		case view == nil:
			delete(i.changed, key)
		case time.Since(at) >= identityPatience && asOf.After(served.at):
			delete(i.changed, key)
			if served.differsFrom(entryIn(view, key)) && holds(compareIdentities) {
				s.standby.reloads.miss()
			}
		}
	}
	i.watched = len(i.changed) > 0
	return i.watched
}

// differsFrom reports whether a bucket has another value. One is deleted only together with its namespace.
func (v servedValue) differsFrom(bucket *backend.Entry) bool {
	return bucket != nil && maphash.Bytes(identitySeed, bucket.Value) != v.hash
}
