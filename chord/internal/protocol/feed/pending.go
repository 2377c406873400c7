package feed

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file follows the transactions whose intents the positions have passed; see "Transactions" in the package
// comment.

const (
	// maxPending limits the transactions in a cursor. The intents of further ones hold the positions back.
	maxPending = 64
	// A step reports at most maxTxnKeys keys of committed transactions, and reads at most maxTxnParts parts of
	// their write sets.
	maxTxnKeys  = backend.MaxChangedKeys / 2
	maxTxnParts = 16
)

// readStatus reads the status of a transaction, or a part of its write set.
func (c *call) readStatus(key string) (register.Status, error) {
	v, err := c.Read(key)
	if err != nil {
		return register.Status{}, err
	}
	return register.StatusOf(&v)
}

// checkPending reports the keys of the cursor's transactions that have committed, and forgets those that are
// finished. It returns false if there are more keys than a step may report.
//
// It must run before the logs are read. A status or a part is deleted once its intents have been applied, and
// only the logs then show those keys.
func (s *step) checkPending() (all bool, err error) {
	pending := s.next.pending
	if len(pending) == 0 {
		return true, nil
	}
	statuses := make([]register.Status, len(pending))
	if err := s.Each(len(pending), func(i int) (err error) {
		statuses[i], err = s.readStatus(pending[i].id.Key())
		return err
	}); err != nil {
		return false, err
	}
	all, s.next.pending = true, nil
	for i, t := range pending {
		finished := statuses[i].State != register.Pending
		if statuses[i].State == register.Committed && holds(ruleCommitted) {
			if finished, err = s.reportWriteSet(&t, statuses[i].Keys); err != nil {
				return false, err
			}
			all = all && finished
		}
		if !finished {
			s.next.pending = append(s.next.pending, t)
		}
		s.advanced = s.advanced || finished
	}
	return all, nil
}

// reportWriteSet reports as many of a committed transaction's keys as fit into the step, and returns whether
// those were all. listed is the list in its status, which holds either the keys or the parts that hold them.
func (s *step) reportWriteSet(t *pendingTxn, listed []string) (all bool, err error) {
	if len(listed) == 0 {
		return true, nil
	}
	if _, hasParts := register.ParseTxnPart(listed[0]); !hasParts {
		return s.reportIfRoom(listed), nil
	}
	for ; t.part < uint64(len(listed)); t.part++ {
		if s.parts == maxTxnParts {
			return false, nil
		}
		s.parts++
		part, err := s.readStatus(listed[t.part])
		if err != nil || !s.reportIfRoom(part.Keys) {
			return false, err
		}
		s.advanced = true
	}
	return true, nil
}

// reportIfRoom reports those of the keys that are in scope, unless the step would exceed maxTxnKeys.
func (s *step) reportIfRoom(keys []string) bool {
	keys = slices.DeleteFunc(keys, func(key string) bool { return !s.scope.Contains(key) })
	if len(s.keys)+len(keys) > maxTxnKeys {
		return false
	}
	for _, key := range keys {
		s.keys[key] = true
	}
	return true
}

// follow adds those of the transactions that are pending to the cursor. It returns the ones that do not fit.
func (s *step) follow(ids []register.TxnID) (unfollowed []register.TxnID, err error) {
	slices.SortFunc(ids, register.TxnID.Compare)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id register.TxnID) bool {
		return slices.ContainsFunc(s.next.pending, func(t pendingTxn) bool { return t.id == id })
	})
	if len(ids) == 0 || !holds(ruleIntent) {
		return nil, nil
	}
	pending := make([]bool, len(ids))
	if err := s.Each(len(ids), func(i int) error {
		status, err := s.readStatus(ids[i].Key())
		pending[i] = status.State == register.Pending
		return err
	}); err != nil {
		return nil, err
	}
	for i, id := range ids {
		switch {
		case !pending[i]:
		case len(s.next.pending) < maxPending:
			s.next.pending = append(s.next.pending, pendingTxn{id: id})
		default:
			unfollowed = append(unfollowed, id)
		}
	}
	return unfollowed, nil
}
