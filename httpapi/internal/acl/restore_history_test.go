package acl

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A history makes random changes, with so few names and IDs that they collide.
type history struct {
	*testing.T
	rand *rand.Rand
	ring *ring
	res  *Resolver
}

func pick[T any](h *history, from ...T) T { return from[h.rand.IntN(len(from))] }

func (h *history) name() string { return pick(h, "a", "b", "c") }

func (h *history) id() string { return fmt.Sprintf("%08d-1111-1111-1111-111111111111", h.rand.IntN(8)) }

func (h *history) now() *aclSnapshot {
	known, err := h.res.latest(h.Context())
	require.NoError(h, err)
	return known.aclSnapshot
}

func (h *history) startRing() {
	h.ring = newRing(h.T)
	h.res = newResolver(h.T, h.ring, "")
}

func (h *history) change() {
	ctx, b := h.Context(), h.now()
	var policies, roles []string
	var policyID, roleID string
	for range 3 {
		if p, err := b.policy(pick(h, h.name(), h.name(), h.name(), ManagementPolicy)); err == nil {
			policies, policyID = append(policies, p.ID), pick(h, "", p.ID)
		}
	}
	if r, err := b.role(h.name()); err == nil {
		roles, roleID = []string{r.ID}, pick(h, "", r.ID)
	}
	var err error
	switch h.rand.IntN(13) {
	case 0, 1, 2:
		rules := pick(h, "", "", `acl = "write"`, `acl = "deny"`)
		for range 2 {
			rules += fmt.Sprintf(" %s %q { policy = %q }", pick(h, "key", "key_prefix"), pick(h, "", "x", "xy", "z"), pick(h, "deny", "read", "write"))
		}
		_, err = h.res.PutPolicy(ctx, Policy{ID: policyID, Name: h.name(), Description: uuid.NewV4().String(), Rules: rules})
	case 3, 4:
		_, err = h.res.PutRole(ctx, Role{ID: roleID, Name: h.name(), Description: uuid.NewV4().String(), Policies: policies})
	case 5, 6:
		_, _, err = h.res.PutToken(ctx, Token{Accessor: h.id(), Policies: policies, Roles: roles}, h.id(), true)
	case 7:
		_, _, err = h.res.PutToken(ctx, Token{Accessor: pick(h, h.id(), AnonymousToken), Policies: policies, Roles: roles}, "", false)
	case 8:
		err = h.res.DeletePolicy(ctx, h.name())
	case 9:
		err = h.res.DeleteRole(ctx, h.name())
	case 10: // One policy takes the name of another.
		if p, missing := b.policy(h.name()); missing == nil {
			renamed := *p
			renamed.Name = h.name()
			if err = h.res.DeletePolicy(ctx, renamed.Name); err == nil {
				_, err = h.res.PutPolicy(ctx, renamed)
			}
		}
	case 11: // So does a role.
		if r, missing := b.role(h.name()); missing == nil {
			renamed := *r
			renamed.Name = h.name()
			if err = h.res.DeleteRole(ctx, renamed.Name); err == nil {
				_, err = h.res.PutRole(ctx, renamed)
			}
		}
	default:
		err = h.res.DeleteToken(ctx, h.id())
	}
	if err != nil {
		require.Contains(h, []backend.Code{backend.Invalid, backend.Unauthorized}, backend.CodeOf(err), err)
	}
}

// levels returns a token's level for acl and for each class of keys. It checks the combined policies against
// a single policy with all their rules.
func (h *history) levels(b *aclSnapshot, hash string) map[string]Level {
	t := b.tokens.get(hash)
	if t == nil {
		return nil
	}
	one := newRules()
	for _, p := range existing(b.policies, b.effectivePolicies(t)) {
		for name, l := range p.rules.exact[Key] {
			one.add(one.exact, Key, name, l)
		}
		for name, l := range p.rules.prefix[Key] {
			one.add(one.prefix, Key, name, l)
		}
	}
	rights, want := b.rightsOf(t), &Rights{sets: []*rules{one}}
	all := map[string]Level{"acl": rights.level(ACL, "")}
	for _, key := range []string{"", "k", "x", "xk", "xy", "xyk", "z", "zk"} {
		all[key] = want.level(Key, key)
		for _, need := range []Level{Read, Write} {
			require.Equal(h, all[key] >= need, rights.May(need, Key, key))
			require.Equal(h, want.MayAll(need, Key, key), rights.MayAll(need, Key, key))
		}
		require.Equal(h, want.ReadableRoots(key), rights.ReadableRoots(key))
	}
	return all
}

func (h *history) restore(saved *aclSnapshot, records map[string][]byte) {
	before := h.now()
	done, err := h.res.Restore(h.Context(), records, RestoreOptions{})
	require.NoError(h, err)
	after := h.now()
	h.requireInvariants(after)
	require.Subset(h, descriptions(after), descriptions(saved), "every saved policy and role is restored")
	about := func(t *Token) string {
		return strings.Join(slices.DeleteFunc(slices.Clone(done.Warnings), func(line string) bool { return !strings.HasPrefix(line, t.label()) }), "\n")
	}
	for hash, t := range before.tokens.all() {
		kept := after.tokens.get(hash)
		require.Equal(h, t.Accessor, kept.Accessor)
		require.Subset(h, kept.Policies, before.withoutDeleted(policyRecord, t.Policies))
		require.LessOrEqual(h, len(kept.Policies), len(t.Policies))
	}
	for hash, t := range saved.tokens.all() {
		switch {
		case after.tokens.get(hash) == nil:
			require.Contains(h, strings.Join(done.Warnings, "\n"), fmt.Sprintf("token %.8s (%q) is left out", t.Accessor, t.Description))
		case before.tokens.get(hash) == nil:
			require.Equal(h, h.levels(saved, hash), h.levels(after, hash), "a restored token has the permissions that were saved")
		}
	}
	for hash, t := range after.tokens.all() {
		if !before.enabled && hash != anonymousHash {
			continue
		}
		was, gained := h.levels(before, hash), false
		for key, l := range h.levels(after, hash) {
			if l > max(was[key], Deny) {
				gained = true
				require.True(h, reports(about(t), key, l), "%s gained %s on %q: %q", t.label(), l, key, done.Warnings)
			}
		}
		if !gained {
			require.NotRegexp(h, "gains.* on (key|acl)", about(t))
		}
	}
}

// takeOver checks that every token then has exactly the permissions that were saved, and that no other exists.
func (h *history) takeOver(saved *aclSnapshot, records map[string][]byte) {
	_, err := h.res.Restore(h.Context(), records, RestoreOptions{TakeOver: true})
	require.NoError(h, err)
	after := h.now()
	h.requireInvariants(after)
	require.ElementsMatch(h, descriptions(saved), descriptions(after))
	require.Equal(h, saved.tokens.len(), after.tokens.len())
	for hash := range saved.tokens.all() {
		require.Equal(h, h.levels(saved, hash), h.levels(after, hash))
	}
}

// descriptions identifies the versions of all policies and roles.
func descriptions(b *aclSnapshot) (all []string) {
	for _, p := range b.policies.all() {
		all = append(all, p.Description)
	}
	for _, r := range b.roles.all() {
		all = append(all, r.Description)
	}
	return all
}

// reports tells whether a text has a permission that covers a result of levels.
func reports(text, key string, l Level) bool {
	if key == "acl" {
		return strings.Contains(text, l.String()+" on acl")
	}
	for n := range len(key) + 1 {
		if strings.Contains(text, fmt.Sprintf("%s on key_prefix %q", l, key[:n])) {
			return true
		}
	}
	return strings.Contains(text, fmt.Sprintf("%s on key %q", l, key))
}

func (h *history) requireInvariants(b *aclSnapshot) {
	var unique []string
	for _, p := range b.policies.all() {
		unique = append(unique, policyRecord+p.Name)
	}
	for _, r := range b.roles.all() {
		unique = append(unique, roleRecord+r.Name)
	}
	for hash, t := range b.tokens.all() {
		unique = append(unique, hash, hashOf(t.Accessor))
		for _, id := range slices.Concat(t.Policies, t.Roles) {
			unique = append(unique, hash+id)
		}
	}
	for name := range b.links.all() {
		require.False(h, b.isLost(name), name)
	}
	listed, err := readSnapshot(copyOf(h.T, h.ring), noTokens, testDatacenter)
	require.NoError(h, err)
	require.Equal(h, maps.Collect(listed.links.all()), maps.Collect(b.links.all()))
	require.Equal(h, maps.Collect(listed.spareMarkers.all()), maps.Collect(b.spareMarkers.all()))
	require.Equal(h, []int{b.tokens.len(), b.policies.len() + b.roles.len()}, []int{b.byAccessor.len(), b.byName.len()})
	slices.Sort(unique)
	require.Equal(h, slices.Compact(slices.Clone(unique)), unique)
	for name, value := range recordsOf(h.T, h.ring) {
		require.NoError(h, CheckRecord(name, value))
	}
}

func recordsOf(t *testing.T, r *ring) map[string][]byte {
	records := map[string][]byte{}
	for name, e := range copyOf(t, r) {
		records[name] = e.Value
	}
	return records
}

func TestRestoreHistories(t *testing.T) {
	seeds := uint64(30)
	if testing.Short() {
		seeds = 6
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed) // IDs decide the order of a restore.
			synctest.Test(t, func(t *testing.T) {
				h := &history{T: t, rand: rand.New(rand.NewPCG(seed, 0))}
				h.startRing()
				var restores []func()
				for range 12 {
					if !h.now().enabled {
						_, _, err := h.res.Bootstrap(t.Context())
						require.NoError(t, err)
					}
					for range 15 {
						h.change()
					}
					saved, records := h.now(), recordsOf(t, h.ring)
					h.requireInvariants(saved)
					restores = append(restores, func() { pick(h, h.restore, h.restore, h.takeOver)(saved, records) })
					if h.rand.IntN(5) == 0 {
						h.startRing()
					}
					if h.rand.IntN(3) > 0 {
						pick(h, restores...)()
					}
				}
			})
		})
	}
}

// The records of an interrupted restore take effect neither with a bootstrap nor with another restore. That
// restore takes several batches.
func TestRestoreAfterInterruptedRestore(t *testing.T) {
	for _, bootstrap := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			token := func(secret string) backend.TxnOp {
				op, err := set(tokenRecord+hashOf(secret), &Token{Accessor: uuid.NewV4().String(), Policies: []string{ManagementPolicy}})
				require.NoError(t, err)
				return op
			}
			ctx, res := t.Context(), newResolver(t, newRing(t), "")
			_, err := res.stage(ctx, noTokens, []backend.TxnOp{token("left over")})
			require.NoError(t, err)
			if bootstrap {
				_, _, err := res.Bootstrap(ctx)
				require.NoError(t, err)
			}
			records := map[string][]byte{stateRecord: nil}
			for i := range 2*maxBatch + 1 {
				op := token(fmt.Sprint(i))
				records[op.Key] = op.Value
			}
			done, err := res.Restore(ctx, records, RestoreOptions{})
			require.NoError(t, err)
			_, err = res.stage(ctx, noTokens, nil)
			require.ErrorIs(t, err, backend.ErrConflict, "a late bootstrap deletes nothing")
			res = newResolver(t, res.store, "")
			for i := range done.Tokens {
				_, err := res.Resolve(ctx, fmt.Sprint(i))
				require.NoError(t, err)
			}
			_, err = res.Resolve(ctx, "left over")
			require.Equal(t, ErrUnknownToken, err)
		})
	}
}

func TestRecordsThatNoAgentCreates(t *testing.T) {
	id := uuid.NewV4().String()
	for name, value := range map[string]string{
		policyRecord + ReadPolicy:            `{"ID": "` + ReadPolicy + `", "Name": "a"}`,
		policyRecord + uuid.NewV4().String(): `{"ID": "` + id + `", "Name": "a"}`,
		policyRecord + id:                    `{"ID": "` + id + `", "Name": "builtin/global-read-only"}`,
		roleRecord + id:                      `{"ID": "` + id + `"}`,
		tokenRecord + hashOf(id):             `{"Accessor": "owner"}`,
	} {
		require.Equal(t, backend.Invalid, backend.CodeOf(CheckRecord(name, []byte(value))), value)
	}
}
