package kv

import (
	"context"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Record returns one of the ring's own records, or nil if it does not exist.
//
// A stale read needs no quorum and uses one owner, preferably this member. It fails with TxnConflict if
// that copy has a change whose outcome it does not know, and with NoQuorum if the copy lacks the record but
// may be incomplete.
func (s *Service) Record(ctx context.Context, name string, stale bool) (*backend.Entry, error) {
	e, err := s.readInternal(ctx, core.AccessPrefix, name, stale)
	if err == nil && e == nil && name == core.ACLState {
		return s.core.State().SubstituteACLState(), nil
	}
	return e, err
}

// readInternal reads the internal key prefix+name as Record describes.
func (s *Service) readInternal(ctx context.Context, prefix, name string, stale bool) (*backend.Entry, error) {
	key := prefix + name
	// Unlike WaitReady, this ignores a slow disk. Without its tokens the ring could not even be asked what
	// is wrong.
	st := s.core.State()
	err := s.core.CheckOpen(ctx, key)
	if err == nil && st == nil {
		st, err = s.core.WaitReady(ctx, key)
	}
	changing := false
	// This precedes the read, which shows the outcome of a vote that has closed since.
	if err == nil && stale && barrier.Holds(barrier.RecordVotes) {
		changing, err = s.replica.VoteMayChange(ctx, key)
	}
	if err != nil {
		return nil, core.WithoutKey(err)
	}
	res, err := s.replica.Read(ctx, key, stale)
	v := res.Value
	if err == nil && (v.Intent != nil || changing) {
		if stale {
			return nil, backend.Errorf(backend.TxnConflict, "", "the record is being changed, and only a quorum knows the outcome")
		}
		v, err = s.replica.Coordinator().Resolve(s.replica.Registers(ctx), key, v)
		err = core.ToBackendError(err, backend.Conflict)
	}
	if err != nil {
		return nil, core.WithoutKey(err)
	}
	if stale && !v.Live && s.mayReadNewOwner(st, key) {
		return nil, backend.Errorf(backend.NoQuorum, "", "the record's new owners may not have copied it yet")
	}
	return core.ToEntryCopy(name, &v), nil
}

// mayReadNewOwner reports whether a stale read of a key may be answered by an owner that is still
// copying, such as a member whose directory was emptied.
func (s *Service) mayReadNewOwner(st *core.RingState, key string) bool {
	if !st.Placement.Configuration().Joint() {
		return false
	}
	owners := st.Placement.Group(key)
	established := owners.Old()
	return established.Index(s.core.ID.Node()) < 0
}

// Records atomically lists the records whose names start with prefix.
func (s *Service) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	page, err := s.list.Query(ctx, listing.Query{Prefix: core.AccessPrefix + prefix, Values: true})
	if err != nil {
		return nil, core.WithoutKey(err)
	}
	for i := range page.Items {
		it := &page.Items[i]
		it.Name = strings.TrimPrefix(it.Name, core.AccessPrefix)
		it.Entry.Key = it.Name
	}
	if strings.HasPrefix(core.ACLState, prefix) {
		s.core.State().EnsureACLState(page)
	}
	return page, nil
}

// ChangeRecords applies operations to records atomically; see backend.Transactional. It works during a
// restore, so that tokens can be managed, but a change takes effect only in the term in which it began.
func (s *Service) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	return s.changeInternal(ctx, core.AccessPrefix, ops)
}

// changeInternal applies operations to the internal keys under prefix.
func (s *Service) changeInternal(ctx context.Context, prefix string, ops []backend.TxnOp) error {
	st, err := s.core.WaitReady(ctx, "")
	if err != nil {
		return err
	}
	ctx = st.Term.Bind(ctx) // WaitReady has rejected a context of another term
	ops = slices.Clone(ops)
	for i := range ops {
		if err := s.core.Limits.CheckValue(ops[i].Key, ops[i].Value); err != nil {
			return err
		}
		ops[i].Key = prefix + ops[i].Key
	}
	_, err = s.replica.Coordinator().Run(s.replica.Registers(ctx), s.toOps(ops, nil))
	return core.WithoutKey(core.ToBackendError(err, backend.TxnConflict))
}

// MayHaveRecords reports whether the data directory belongs to a ring that may have records, such
// as tokens. Unlike Record it answers before the node serves. It is false for a node that has never
// been in a ring, and for a member that owns every key and holds neither a record nor an open vote.
func (s *Service) MayHaveRecords(ctx context.Context) bool {
	if s.core.Store == nil {
		return false
	}
	conf, ok := s.core.Store.Configuration()
	if !ok {
		return false
	}
	if conf.ACLs {
		return true
	}
	ownsPart := func(side *ring.Side) bool { return !side.FullyReplicated() || !side.Has(s.core.ID) }
	if slices.ContainsFunc(conf.Sides(), ownsPart) {
		return true // Other members may own the records.
	}
	if votes, err := s.core.Store.Votes(); err != nil || len(votes) > 0 {
		return true // An open vote may write the first record.
	}
	found, err := s.core.Store.Scan(ctx, store.ScanOptions{Prefix: core.AccessPrefix, Limit: 1})
	return err != nil || len(found.Cells) > 0
}
