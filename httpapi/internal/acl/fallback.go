package acl

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxOutage is how long tokens are accepted without a quorum.
	maxOutage = 24 * time.Hour
	// copyTimeout bounds a stale read if the last snapshot can substitute for its result.
	copyTimeout = 150 * time.Millisecond
	// maxLookups is how many secrets are looked up at once.
	maxLookups = 64
)

// fallback authorizes requests while the resolver cannot get a current snapshot. It reads the records of
// one secret at a time: from a quorum if only the listing fails, and otherwise from this member's copy or
// from any owner. If no owner responds, the last snapshot substitutes for the record, unless that snapshot
// is known to be outdated.
type fallback struct {
	resolver *Resolver
	base     *aclSnapshot // the last snapshot, or nil if the ring never responded

	mu sync.Mutex
	// confirmed is when a quorum last responded, or when the agent started.
	confirmed time.Time
	quorum    bool
	// enabled is set if the ring is known to have tokens, and disabled if it was seen without any. If
	// neither is set, the state is unknown.
	enabled, disabled bool
	outdated          bool // base lacks a change
	// records holds the newest version seen of each record, so that decisions never go back in time. A
	// record that was seen and then found deleted is nil.
	records  map[string]record
	verdicts map[string]*verdict // by hash; holds an unknown secret only during its lookup
	lookups  int
}

// A verdict is the result of looking up a secret. It is valid once done is closed.
type verdict struct {
	at     time.Time
	done   chan struct{}
	rights *Rights
	err    error
}

func newFallback(res *Resolver, known *timedSnapshot) *fallback {
	f := &fallback{resolver: res, confirmed: res.started, records: map[string]record{}, verdicts: map[string]*verdict{}}
	if known != nil {
		f.base, f.confirmed, f.enabled, f.disabled = known.aclSnapshot, known.at, known.enabled, !known.enabled
	}
	return f
}

// update processes the state record that a quorum returned. Without a quorum it reads a copy of the record.
// It returns false if the node is not serving, and so cannot read its copy.
func (f *fallback) update(state *backend.Entry, quorum bool) bool {
	var err error
	if !quorum {
		timeout := readTimeout
		if f.base != nil {
			timeout = copyTimeout
		}
		state, err = f.resolver.read(stateRecord, true, timeout)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.quorum = quorum; quorum {
		f.confirmed = time.Now()
	}
	switch {
	case backend.CodeOf(err) == backend.TxnConflict: // The bootstrap or a later change may have committed.
		f.enabled, f.outdated = true, true
	case err != nil:
		return backend.CodeOf(err) == backend.NoQuorum
	case state != nil:
		f.enabled = true
		f.outdated = f.outdated || f.base == nil || state.ModifyIndex > f.base.version
	case f.resolver.recovery == "":
		// An operator who sets a recovery token relies on tokens, and a copy may predate them.
		f.disabled = true
	}
	return true
}

func (f *fallback) isEnabled() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.enabled
}

var errOutage = backend.Errorf(backend.NoQuorum, "", "the token cannot be checked without a quorum; bring members back, or use this agent's recovery_token. "+
	"The agent's log names the members that are down, and the remedy")

// resolve returns the rights of the token with the given hash.
func (f *fallback) resolve(ctx context.Context, hash string) (*Rights, error) {
	v := f.verdictFor(hash)
	if v.done != nil {
		select {
		case <-v.done:
		case <-ctx.Done():
			return nil, notKnownYet(ctx.Err())
		}
	}
	return v.rights, v.err
}

// verdictFor returns the verdict on a secret, and starts a lookup if one is needed. A verdict that needs no
// lookup has no done channel.
func (f *fallback) verdictFor(hash string) *verdict {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	switch {
	case !f.enabled && f.disabled:
		return &verdict{rights: Unrestricted}
	case !f.enabled, elapsed(f.confirmed, now) > maxOutage:
		return &verdict{err: errOutage}
	case f.base != nil && !f.outdated && !f.base.tokens.has(hash) && hash != anonymousHash:
		return &verdict{err: ErrUnknownToken}
	}
	if v := f.verdicts[hash]; v != nil && elapsed(v.at, now) < refreshInterval {
		return v
	}
	// Unknown secrets must not crowd out known ones, whose number is bounded.
	if f.lookups >= maxLookups && f.newest(tokenRecord+hash) == nil && hash != anonymousHash {
		return &verdict{err: notKnownYet(errors.New("too many tokens are being looked up"))}
	}
	v := &verdict{at: now, done: make(chan struct{})}
	if !f.resolver.spawn(func() { f.completeLookup(hash, v) }) {
		return &verdict{err: errClosed}
	}
	f.lookups++
	f.verdicts[hash] = v
	return v
}

// completeLookup looks a secret up and completes its verdict.
func (f *fallback) completeLookup(hash string, v *verdict) {
	v.rights, v.err = f.lookUp(hash)
	f.mu.Lock()
	f.lookups--
	if f.verdicts[hash] == v && f.newest(tokenRecord+hash) == nil && hash != anonymousHash {
		delete(f.verdicts, hash)
	}
	f.mu.Unlock()
	close(v.done)
	f.resolver.revoke(func(w *follower) (*Rights, error) {
		if w.hash != hash {
			return w.rights, nil
		}
		return v.rights, v.err
	})
}

// lookUp reads a token, its roles and their policies.
func (f *fallback) lookUp(hash string) (*Rights, error) {
	f.mu.Lock()
	stale := !f.quorum
	f.mu.Unlock()
	found, err := f.read(tokenRecord+hash, stale)
	if err != nil {
		return nil, err
	}
	b := newSnapshot(f.resolver.datacenter)
	b.enabled = true
	t, ok := found.(*Token)
	if !ok {
		return b.resolve(hash)
	}
	b.add(tokenRecord+hash, t)
	if err := f.readLinked(b, roleRecord, t.Roles, stale); err != nil {
		return nil, err
	}
	if err := f.readLinked(b, policyRecord, b.effectivePolicies(t), stale); err != nil {
		return nil, err
	}
	return b.resolve(hash)
}

// readLinked adds the roles or policies with the given IDs to b, or their markers.
func (f *fallback) readLinked(b *aclSnapshot, kind string, ids []string, stale bool) error {
	records := make([]record, len(ids))
	var reads errgroup.Group
	reads.SetLimit(maxPoliciesEach)
	for i, id := range ids {
		if records[i] = b.record(kind + id); records[i] == nil { // It is not built in.
			reads.Go(func() (err error) {
				records[i], err = f.readOrMarker(kind+id, stale)
				return err
			})
		}
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	for i, id := range ids {
		if _, deleted := records[i].(*marker); deleted {
			b.add(markerRecord+kind+id, records[i])
		} else {
			b.add(kind+id, records[i])
		}
	}
	return nil
}

// readOrMarker returns a policy or role, or its marker. A copy that has neither may be behind.
func (f *fallback) readOrMarker(name string, stale bool) (record, error) {
	r, err := f.read(name, stale)
	switch {
	case r != nil || err != nil:
		return r, err
	case f.base != nil && f.base.isDeleted(name): // The ring may not have stored the marker yet.
		return &marker{}, nil
	}
	if r, err = f.read(markerRecord+name, stale); r == nil && err == nil {
		err = errOutage
	}
	return r, err
}

// read returns the newest available version of a record, or nil if there is none.
func (f *fallback) read(name string, stale bool) (record, error) {
	f.mu.Lock()
	canFallBack := f.base != nil && !f.outdated
	f.mu.Unlock()
	timeout := readTimeout
	if canFallBack {
		timeout = copyTimeout
	}
	e, err := f.resolver.read(name, stale, timeout)

	f.mu.Lock()
	defer f.mu.Unlock()
	newest := f.newest(name)
	_, seen := f.records[name]
	switch {
	case canFallBack && backend.CodeOf(err) == backend.NoQuorum:
	case err != nil:
		return nil, errOutage
	case e == nil && newest != nil:
		newest = nil
		f.records[name] = nil
	case e == nil, stale && seen && newest == nil:
	case stale && newest == nil && f.base != nil && e.ModifyIndex <= f.base.version: // It was deleted before the snapshot.
	case newest == nil || e.ModifyIndex > modifyIndex(newest):
		if newest, err = decode(name, e); newest == nil {
			return nil, err
		}
		f.records[name] = newest
	}
	return newest, nil
}

// newest returns the newest known version of a record. The caller holds mu.
func (f *fallback) newest(name string) record {
	if r, seen := f.records[name]; seen || f.base == nil {
		return r
	}
	return f.base.record(name)
}
