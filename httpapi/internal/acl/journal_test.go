package acl

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// listCounter counts the listings of a ring.
type listCounter struct {
	*ring
	listings atomic.Int32
}

func (c *listCounter) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	c.listings.Add(1)
	return c.ring.Records(ctx, prefix)
}

// manyRecords returns the records of a ring with n tokens, and a tenth as many policies and roles.
func manyRecords(t *testing.T, n int, rules string) map[string][]byte {
	records := map[string][]byte{stateRecord: nil}
	add := func(name string, r record) {
		op, err := set(name, r)
		require.NoError(t, err)
		records[name] = op.Value
	}
	id := func(kind, i int) string { return fmt.Sprintf("%08d-%04d-1111-1111-111111111111", i, kind) }
	for i := range n / 10 {
		add(policyRecord+id(1, i), &Policy{ID: id(1, i), Name: fmt.Sprint("p", i), Rules: rules, enforced: rules})
		add(roleRecord+id(2, i), &Role{ID: id(2, i), Name: fmt.Sprint("r", i), Policies: []string{id(1, i)}})
	}
	for i := range n {
		add(tokenRecord+hashOf(fmt.Sprint(i)), &Token{Accessor: id(3, i), Roles: []string{id(2, i/10)}, Expires: time.Now().Add(time.Hour)})
	}
	return records
}

// Every kind of change costs the same beside any number of tokens, at the agent that makes it and at the others.
func TestChangeCostsTheSameBesideManyTokens(t *testing.T) {
	cost := func(tokens int) (reads int32, allocated uint64) {
		synctest.Test(t, func(t *testing.T) {
			ctx, r := t.Context(), &listCounter{ring: newRing(t)}
			here, there := newResolver(t, r, ""), newResolver(t, r, "")
			_, err := here.Restore(ctx, manyRecords(t, tokens, ""), RestoreOptions{})
			require.NoError(t, err)
			r.listings.Store(0)
			r.asked.Store(0)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range 5 {
				policy, err := here.PutPolicy(ctx, Policy{Name: "new"})
				require.NoError(t, err)
				_, err = there.PutPolicy(ctx, Policy{ID: policy.ID, Name: "renamed"})
				require.NoError(t, err)
				_, err = here.PutRole(ctx, Role{Name: "new", Policies: []string{"renamed"}})
				require.NoError(t, err)
				token, secret, err := there.PutToken(ctx, Token{Accessor: uuid.NewV4().String(), Roles: []string{"new"}}, uuid.NewV4().String(), true)
				require.NoError(t, err)
				_, _, err = here.PutToken(ctx, Token{Accessor: token.Accessor[:minAccessorPrefix], Roles: []string{"new"}}, "", false)
				require.NoError(t, err)
				require.NoError(t, there.DeletePolicy(ctx, "renamed"))
				require.NoError(t, here.DeleteRole(ctx, "new"))
				require.NoError(t, there.DeleteToken(ctx, token.Accessor))
				_, err = there.Resolve(ctx, secret)
				require.Equal(t, ErrUnknownToken, err)
			}
			runtime.ReadMemStats(&after)
			require.Zero(t, r.listings.Load())
			reads, allocated = r.asked.Load(), after.TotalAlloc-before.TotalAlloc
		})
		return reads, allocated
	}
	fewReads, fewBytes := cost(100)
	reads, bytes := cost(5000)
	require.InDelta(t, fewReads, reads, 10)
	require.Less(t, bytes, 2*fewBytes)
}

func TestAgentBehindTheJournalListsOnce(t *testing.T) {
	for changes, listings := range map[int]int32{maxJournal: 0, maxJournal + 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			ctx, r := t.Context(), &listCounter{ring: newRing(t)}
			busy, idle := newResolver(t, r.ring, ""), newResolver(t, r, "")
			_, _, err := busy.Bootstrap(ctx)
			require.NoError(t, err)
			require.NoError(t, idle.CheckEnabled(ctx))
			r.listings.Store(0)
			for range changes {
				admin(t, busy)
			}
			want, err := busy.Tokens(ctx)
			require.NoError(t, err)
			got, err := idle.Tokens(ctx)
			require.NoError(t, err)
			require.Equal(t, want, got)
			require.Equal(t, listings, r.listings.Load())
		})
	}
}

// A record that has changed again does not belong to the state record that names it.
func TestJournalMixesNoVersions(t *testing.T) {
	runScenario(t, "policy", func(s *scenario) {
		before := s.manager.known.Load().aclSnapshot
		s.putPolicy(Policy{ID: s.limit.ID, Name: "first"})
		first := copyOf(s.T, s.ring)[stateRecord]
		s.putPolicy(Policy{ID: s.limit.ID, Name: "second"})
		require.Nil(s, s.manager.replay(before, first))
	})
}

func TestChangeSweepsLongExpiredTokens(t *testing.T) {
	runScenario(t, "but no others", func(s *scenario) {
		for _, lifetime := range []time.Duration{time.Second, time.Minute, expiredFor} {
			_, _, err := s.manager.PutToken(s.Context(), Token{Expires: time.Now().Add(lifetime)}, "", true)
			require.NoError(s, err)
		}
		s.agent.Close()
		before := s.manager.known.Load().tokens.len()
		after(expiredFor + time.Hour)
		s.putPolicy(Policy{Name: "any"})
		require.Equal(s, before-2, s.manager.known.Load().tokens.len())
	})
}
