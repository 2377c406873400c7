//go:build nodesim

package invariant

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file checks what chosen values mean: indexes, intents, statuses and sessions.

// checkTransition checks a chosen value against the previous one. Several changes can lie between them.
func (m *Monitor) checkTransition(before, after *version) {
	was, is := &before.value, &after.value
	if was.Live && is.Live {
		changed := !bytes.Equal(was.Data, is.Data) || was.Flags != is.Flags || was.Holder() != is.Holder()
		if is.Index() < was.Index() || changed && is.Index() == was.Index() {
			m.failf("the index of %v is %d after %d; its content has changed: %v", after, is.Index(), was.Index(), changed)
		}
	}
	if is.Holder() != "" && is.Holder() != was.Holder() && is.Token <= was.Token {
		m.failf("the new holder of %v has the token %d after %d", after, is.Token, was.Token)
	}
	if strings.HasPrefix(after.key, register.SessionPrefix) && was.Live && !was.IsLiveSession() && is.IsLiveSession() {
		m.failf("the session %v is live again", after)
	}
	if in := was.Intent; in != nil && !in.Guard && (is.Intent == nil || is.Intent.Txn != in.Txn) {
		m.checkResolution(before, after)
	}
}

// hasReached reports whether a transaction's status may have been chosen in a state.
func (m *Monitor) hasReached(txn register.TxnID, state register.State) bool {
	return slices.ContainsFunc(m.history(txn.Key()).stored, func(v *version) bool {
		return stateOf(v) == state && m.mayBeChosen(v)
	})
}

// lostCommit reports whether a node has acted on a transaction's abort, and no quorum is known to have synced its
// commit. After a crash, hasReached counts such a commit although the disks have lost it.
func (m *Monitor) lostCommit(txn register.TxnID) bool {
	h := m.history(txn.Key())
	aborted := func(v *version) bool { return stateOf(v) == register.Aborted }
	syncedCommit := func(v *version) bool { return stateOf(v) == register.Committed && m.chosenAmong(v, v.syncedAt) }
	return slices.ContainsFunc(h.chosen, aborted) && !slices.ContainsFunc(h.stored, syncedCommit)
}

func stateOf(v *version) register.State {
	status, _ := register.StatusOf(&v.value) // checkStatus reports an error
	return status.State
}

// checkResolution requires that an intent is applied if its transaction has committed, and otherwise undone.
func (m *Monitor) checkResolution(before, after *version) {
	was, is := &before.value, &after.value
	isNext := len(is.Lineage) > 1 && is.Lineage[1].Write == was.Write()
	if !isNext || !is.Hidden || m.forcedEpoch != 0 {
		return // A later write hides the result, or the status may be lost.
	}
	want := register.Content{Live: was.Live, Data: was.Data, Flags: was.Flags}
	committed := m.hasReached(was.Intent.Txn, register.Committed) && !m.lostCommit(was.Intent.Txn)
	if committed {
		want = was.Intent.New
	}
	if is.Live != want.Live || is.Flags != want.Flags || !bytes.Equal(is.Data, want.Data) {
		m.failf("%v has the wrong result for the intent of %v, which has committed: %v", after, was.Intent.Txn, committed)
	}
}

// checkStatus requires that a transaction has one outcome, commits only with all of its intents, and keeps its
// status until they are applied.
func (m *Monitor) checkStatus(v *version) {
	txn, ok := register.ParseTxnKey(v.key)
	if !ok || m.forcedEpoch != 0 {
		return
	}
	for _, chosen := range m.history(v.key).chosen {
		status, err := register.StatusOf(&chosen.value)
		if err != nil {
			m.failf("%v: %v", chosen, err)
		}
		if status.State != register.Committed {
			continue
		}
		if m.hasReached(txn, register.Aborted) {
			m.failf("the transaction %v has both committed and aborted", txn)
		}
		for _, key := range m.intentKeys(status.Keys) {
			m.checkCommittedIntent(txn, m.history(key), v.value.Live)
		}
	}
}

// intentKeys replaces the part registers among the keys of a status with the keys that they list.
func (m *Monitor) intentKeys(listed []string) (keys []string) {
	for _, key := range listed {
		if _, isPart := register.ParseTxnPart(key); !isPart {
			keys = append(keys, key)
			continue
		}
		for _, v := range m.history(key).chosen {
			part, _ := register.StatusOf(&v.value) // An invalid part lists nothing.
			keys = append(keys, part.Keys...)
		}
	}
	return keys
}

func (m *Monitor) checkCommittedIntent(txn register.TxnID, h *history, hasStatus bool) {
	for i, v := range slices.Backward(h.stored) {
		in := v.value.Intent
		if in == nil || in.Txn != txn || !m.mayBeChosen(v) {
			continue
		}
		if !hasStatus && !in.Guard && !slices.ContainsFunc(h.stored[i+1:], m.mayBeChosen) {
			m.failf("the status of the committed %v is deleted, but %v still has its intent", txn, v)
		}
		return
	}
	m.failf("the transaction %v has committed without an intent on %q", txn, h.key)
}

// BeginChange checks what a change claims to know about a transaction or a session.
func (m *Monitor) BeginChange(of *register.Shard, key string, c register.Change) {
	s := m.shardOf(of)
	if s == nil || m.forcedEpoch != 0 {
		return
	}
	switch {
	case c.Over.Committed && !m.hasReached(c.Over.Txn, register.Committed):
		m.failf("%s applies the intent on %q of %v, which has not committed", s, key, c.Over.Txn)
	case c.Kind == register.Release && m.isLive(c.Holding.Session):
		m.failf("%s releases %q from the live session %s", s, key, c.Holding.Session)
	case c.Kind == register.End && c.If:
		m.requireDue(s, m.history(key), c.Index)
	}
}

func (m *Monitor) isLive(session string) bool {
	h := m.history(register.SessionKey(session))
	hasEnded := func(v *version) bool { return !v.value.IsLiveSession() && m.mayBeChosen(v) }
	return h.current() != nil && !slices.ContainsFunc(h.stored, hasEnded)
}

// requireDue requires that a session has been unchanged for its whole lifetime before a member expires it.
func (m *Monitor) requireDue(s *shard, h *history, index uint64) {
	isMeant := func(v *version) bool { return v.value.Index() == index }
	if won := slices.IndexFunc(h.chosen, isMeant); won >= 0 { // A rival that has lost can have the same index.
		isMeant = func(v *version) bool { return v.value.Write() == h.chosen[won].value.Write() }
	}
	i := slices.IndexFunc(h.stored, isMeant)
	if i < 0 {
		return
	}
	if v := h.stored[i]; time.Since(v.born) < v.value.Expires {
		m.failf("%s expires %v after %v of %v", s, v, time.Since(v.born), v.value.Expires)
	}
}
