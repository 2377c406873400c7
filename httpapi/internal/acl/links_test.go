package acl

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// lose drops records as a forced removal does, and restarts the agents, which would reload in its epoch.
func (s *scenario) lose(names ...string) {
	for _, name := range names {
		require.NoError(s, s.ring.Delete(s.Context(), name, backend.DeleteOptions{}))
	}
	s.manager.Close()
	s.manager = newResolver(s.T, s.ring, "")
	s.restart()
}

// deleteAsBefore deletes a record as version 0.7.0 does.
func (s *scenario) deleteAsBefore(name string) {
	old, err := json.Marshal(struct{ Since time.Time }{time.Now()})
	require.NoError(s, err)
	require.NoError(s, s.ring.ChangeRecords(s.Context(), []backend.TxnOp{{Verb: backend.VerbDelete, Key: name}, {Verb: backend.VerbSet, Key: stateRecord, Value: old}}))
}

func TestLostRecords(t *testing.T) {
	runScenario(t, "a lost policy suspends its tokens until it is deleted", func(s *scenario) {
		s.lose(policyRecord + s.limit.ID)
		s.putPolicy(Policy{Name: "unrelated"})
		after(longAfter)
		s.expect("denied", s.secret, "app/hidden")
		s.expect("allowed", s.root, "k")
		require.NoError(s, s.manager.DeletePolicy(s.Context(), s.limit.ID))
		after(maxAge)
		s.expect("allowed", s.secret, "app/hidden")
	})
	runScenario(t, "a lost policy can be written again", func(s *scenario) {
		s.lose(policyRecord + s.limit.ID)
		s.putPolicy(Policy{ID: s.limit.ID, Name: "limit", Rules: s.limit.Rules})
		after(maxAge)
		s.expect("allowed", s.secret, "app/k")
		s.expect("denied", s.secret, "app/hidden")
	})
	runScenario(t, "a lost role suspends its tokens until it is deleted", func(s *scenario) {
		role := s.moveLimitToRole()
		s.lose(roleRecord + role.ID)
		s.expect("denied", s.secret, "app/hidden")
		require.NoError(s, s.manager.DeleteRole(s.Context(), role.ID))
		after(maxAge)
		s.expect("allowed", s.secret, "app/hidden")
	})
	runScenario(t, "a lost policy of a role suspends the role's tokens", func(s *scenario) {
		s.moveLimitToRole()
		s.lose(policyRecord + s.limit.ID)
		s.expect("denied", s.secret, "app/hidden")
	})
	runScenario(t, "neither a clone nor an update that repeats the links forgets the loss", func(s *scenario) {
		s.lose(policyRecord + s.limit.ID)
		clone, secret, err := s.manager.CloneToken(s.Context(), s.accessor, "")
		require.NoError(s, err)
		var shown []string
		for _, p := range s.manager.PoliciesByID(clone.Policies) {
			shown = append(shown, p.ID)
		}
		_, _, err = s.manager.PutToken(s.Context(), Token{Accessor: clone.Accessor, Description: "new", Policies: shown}, "", false)
		require.NoError(s, err)
		after(maxAge)
		s.expect("denied", secret, "app/hidden")
	})
	for name, opts := range map[string]RestoreOptions{"restore": {}, "takeover": {TakeOver: true}} {
		runScenario(t, "a "+name+" of salvaged records does not forget the loss", func(s *scenario) {
			records := recordsOf(s.T, s.ring)
			delete(records, policyRecord+s.limit.ID)
			records[stateRecord] = []byte("{}")
			s.agent = newResolver(s.T, newRing(s.T), "")
			_, err := s.agent.Restore(s.Context(), records, opts)
			require.NoError(s, err)
			s.expect("denied", s.secret, "app/hidden")
			s.expect("allowed", s.root, "k")
		})
	}
}

func TestDeletedRecords(t *testing.T) {
	runScenario(t, "a marker lasts as long as its links", func(s *scenario) {
		require.NoError(s, s.manager.DeletePolicy(s.Context(), "limit"))
		s.putPolicy(Policy{Name: "first"})
		s.restart()
		s.expect("allowed", s.secret, "app/hidden")
		s.deleteToken()
		s.putPolicy(Policy{Name: "second"})
		require.NotContains(s, recordsOf(s.T, s.ring), markerRecord+policyRecord+s.limit.ID)
	})
	runScenario(t, "a deletion by version 0.7.0 locks nobody out, and later losses count", func(s *scenario) {
		app, err := s.manager.Policy(s.Context(), "app")
		require.NoError(s, err)
		s.deleteAsBefore(policyRecord + s.limit.ID)
		after(maxAge)
		for range 20 {
			s.expect("allowed", s.secret, "app/hidden")
			after(settleDelay / 5)
		}
		s.lose(policyRecord + app.ID)
		rights, err := s.agent.Resolve(s.Context(), s.secret)
		require.NoError(s, err)
		require.Equal(s, "its policy "+app.ID+" is lost", rights.Suspended)
		require.Contains(s, recordsOf(s.T, s.ring), markerRecord+policyRecord+s.limit.ID)
	})
	runScenario(t, "a snapshot of version 0.7.0 locks nobody out", func(s *scenario) {
		s.deleteAsBefore(policyRecord + s.limit.ID)
		s.agent = newResolver(s.T, newRing(s.T), "")
		_, err := s.agent.Restore(s.Context(), recordsOf(s.T, s.ring), RestoreOptions{})
		require.NoError(s, err)
		s.expect("allowed", s.secret, "app/hidden")
	})
	runScenario(t, "an agent that restarts without a quorum finds the marker", func(s *scenario) {
		require.NoError(s, s.manager.DeletePolicy(s.Context(), "limit"))
		s.link.set(func(f *faults) { f.cutOff = true })
		s.restart()
		after(longAfter)
		s.expect("allowed", s.secret, "app/hidden")
	})
}
