package server

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// standbyRing accepts the updates of a standby ring, although it serves its keys meanwhile.
type standbyRing struct{ *restorable }

func (s standbyRing) RestoreWithRecords(ctx context.Context, opts ringadmin.RestoreOptions, keys entries, records func(context.Context) error) (n int, _ []string, err error) {
	if opts.From == "" {
		n, err = s.Restore(ctx, opts, keys)
	} else {
		err = keys(nil) // The updates of these tests have no keys.
	}
	if err == nil {
		err = records(ctx)
	}
	return n, nil, err
}

func ringWithoutACLs(t *testing.T) *node {
	return serve(t, func(c *Config) { c.Backend = standbyRing{&restorable{Recorder: apitest.NewRecorder(t, c.Backend)}} })
}

// chained returns a file for a standby ring, with the contents of a snapshot unless that is empty.
func chained(t *testing.T, snapshot string, chain snapfile.Chain) string {
	var records, keys []*jsonl.Entry
	if snapshot != "" {
		_, err := snapfile.Read(strings.NewReader(snapshot), nil, func(e *jsonl.Entry) error {
			if e.Record {
				records = append(records, e)
			} else {
				keys = append(keys, e)
			}
			return nil
		})
		require.NoError(t, err)
	}
	var file bytes.Buffer
	require.NoError(t, snapfile.WriteEntries(&file, &snapfile.Info{Agent: "test", Chain: chain}, records, func(take func(*jsonl.Entry) error) error {
		for _, e := range keys {
			if err := take(e); err != nil {
				return err
			}
		}
		return nil
	}))
	return file.String()
}

func TestRestoreOpensNoProtectedKey(t *testing.T) {
	t.Parallel()
	snapshot, token := savedRing(t)
	n := ringWithoutACLs(t)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/mine", "v").Status)
	for _, query := range []string{"?replace", "?keys-only", "?replace&tokens=false"} {
		got := n.Send("PUT", "/v1/snapshot"+query, snapshot)
		require.Equal(t, 400, got.Status, query)
		require.Contains(t, got.Body, "Add -tokens")
		require.Equal(t, `["mine"]`, strings.TrimSpace(n.Send("GET", "/v1/kv/?keys", "").Body))
	}
	open := n.Send("GET", "/v1/snapshot", "").Body
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace", open).Status, "these keys were never protected")

	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace&tokens", snapshot).Status)
	require.Equal(t, 403, n.Send("GET", "/v1/kv/app/password", "").Status)
	require.Equal(t, 200, n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, token).Status)
}

func TestStandbyHoldsTheOtherRingsTokens(t *testing.T) {
	t.Parallel()
	snapshot, token := savedRing(t)
	earlier, revoked := savedRing(t)
	n := ringWithoutACLs(t)
	for _, update := range []string{
		chained(t, earlier, snapfile.Chain{Hold: "1"}), chained(t, snapshot, snapfile.Chain{Hold: "2"}), chained(t, "", snapfile.Chain{From: "2", Hold: "3"}),
	} {
		got := n.Send("PUT", "/v1/snapshot?replace&keys-only", update)
		require.Equal(t, 200, got.Status, "the follower needs no token: %s", got.Body)
	}
	promotion := chained(t, "", snapfile.Chain{From: "3"})
	require.Contains(t, n.Send("PUT", "/v1/snapshot?keys-only", promotion).Body, "Add -tokens")
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?take-over", promotion).Status)
	for secret, want := range map[string]int{"": 403, revoked: 403, token: 200} {
		require.Equal(t, want, n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, secret).Status)
	}
	held, err := n.handler.resolver.Held(t.Context())
	require.NoError(t, err)
	require.Empty(t, held)
}

func TestStandbyDropsTheTokensThatTheOtherRingHasRevoked(t *testing.T) {
	t.Parallel()
	old, root, _ := serveWithACLs(t, func(c *Config) {
		c.Backend = standbyRing{&restorable{Recorder: c.Backend.(*apitest.Recorder)}}
	})
	token := old.TokenFor(root, "reader", `key_prefix "" { policy = "read" }`)
	next := ringWithoutACLs(t)
	require.Equal(t, 200, next.Send("PUT", "/v1/snapshot?take-over", old.Send("GET", "/v1/snapshot", "", wire.HeaderToken, root).Body).Status)
	self, err := next.handler.resolver.Self(t.Context(), token)
	require.NoError(t, err)
	require.Equal(t, 200, next.Send("DELETE", "/v1/acl/token/"+self.Accessor, "", wire.HeaderToken, root).Status)

	update := chained(t, next.Send("GET", "/v1/snapshot", "", wire.HeaderToken, root).Body, snapfile.Chain{Hold: "1"})
	require.Equal(t, 200, old.Send("PUT", "/v1/snapshot?replace&keys-only", update, wire.HeaderToken, root).Status)
	require.Equal(t, 403, old.Send("GET", "/v1/kv/k", "", wire.HeaderToken, token).Status)
}

// A follower of 0.7.0 sends no records, and an agent of that version holds none.
func TestStandbyOpensToAnyoneOnlyIfTheOtherRingHadNoACLs(t *testing.T) {
	t.Parallel()
	at := func(point string) string { return standby.Name(ringadmin.StandbyStatus{Of: "0123abcd", Point: point}) }
	for name, test := range map[string]struct {
		updates   []snapfile.Chain
		promotion snapfile.Chain
		want      int
	}{
		"loaded by 0.7.0": {[]snapfile.Chain{{Hold: at("2")}}, snapfile.Chain{From: "2"}, 400},
		"updated by 0.7.0": {
			[]snapfile.Chain{{Hold: at("1"), AllRecords: true}, {From: "1", Hold: at("2")}}, snapfile.Chain{From: "2"}, 400,
		},
		"updated since": {
			[]snapfile.Chain{{Hold: at("1")}, {From: "1", Hold: at("2"), AllRecords: true}}, snapfile.Chain{From: "2"}, 200,
		},
		"promoted with the files": {[]snapfile.Chain{{Hold: at("2")}}, snapfile.Chain{From: "2", AllRecords: true}, 200},
	} {
		for _, query := range []string{"?keys-only", "?tokens", "?take-over"} {
			t.Run(name+query, func(t *testing.T) {
				n := ringWithoutACLs(t)
				for _, update := range test.updates {
					require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace&keys-only", chained(t, "", update)).Status)
				}
				got := n.Send("PUT", "/v1/snapshot"+query, chained(t, "", test.promotion))
				require.Equal(t, test.want, got.Status, got.Body)
				require.Equal(t, test.want == 400, strings.Contains(got.Body, "-unprotected"), got.Body)
			})
		}
	}

	n, root, _ := serveWithACLs(t, func(c *Config) {
		c.Backend = standbyRing{&restorable{Recorder: c.Backend.(*apitest.Recorder)}}
	})
	promotion := chained(t, "", snapfile.Chain{From: "2"})
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?take-over", promotion, wire.HeaderToken, root).Status, "its own ACLs protect the keys")
	openToAnyone(t, n, root, "app/")
	require.Equal(t, 400, n.Send("PUT", "/v1/snapshot?take-over", promotion, wire.HeaderToken, root).Status)
}

func TestTakeOverSparesOnlyItsCaller(t *testing.T) {
	t.Parallel()
	snapshot, token := savedRing(t)
	n, root, _ := restorableRing(t)
	own := n.TokenFor(root, "own", `key_prefix "" { policy = "read" }`)
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?take-over", snapshot, wire.HeaderToken, root).Status)
	for secret, want := range map[string]int{root: 200, token: 200, own: 403} {
		require.Equal(t, want, n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, secret).Status)
	}
}

// openToAnyone lets requests without a token read the keys with a prefix.
func openToAnyone(t *testing.T, n *node, root, prefix string) {
	policy := fmt.Sprintf(`{"Name": "public", "Rules": %q}`, fmt.Sprintf(`key_prefix %q { policy = "read" }`, prefix))
	require.Equal(t, 200, n.Send("PUT", "/v1/acl/policy", policy, wire.HeaderToken, root).Status)
	got := n.Send("PUT", "/v1/acl/token/"+acl.AnonymousToken, `{"Policies": [{"Name": "public"}]}`, wire.HeaderToken, root)
	require.Equal(t, 200, got.Status, got.Body)
}

func TestRestoreOpensNoKeyThroughTheAnonymousToken(t *testing.T) {
	t.Parallel()
	closed, _ := savedRing(t)
	saved, root, _ := restorableRing(t)
	openToAnyone(t, saved, root, "app/")
	open := saved.Send("GET", "/v1/snapshot", "", wire.HeaderToken, root).Body

	n, root, _ := serveWithACLs(t, func(c *Config) {
		c.Backend = &restorable{Recorder: c.Backend.(*apitest.Recorder)}
		c.Admin.(*apitest.Admin).NodeStatus.RingID = "4567cdef"
	})
	own := n.Send("GET", "/v1/snapshot", "", wire.HeaderToken, root).Body
	openToAnyone(t, n, root, "app/")
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace", own, wire.HeaderToken, root).Status, "the ring's rules are meant for its own keys")
	for _, query := range []string{"", "?keys-only", "?replace", "?replace&tokens"} {
		got := n.Send("PUT", "/v1/snapshot"+query, closed, wire.HeaderToken, root)
		require.Equal(t, 400, got.Status, query)
		require.Contains(t, got.Body, `read on key_prefix "app/"`)
		require.Equal(t, 404, n.Send("GET", "/v1/kv/app/password", "").Status)
	}
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace", open, wire.HeaderToken, root).Status, "anyone could read these keys before")
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace&take-over", closed, wire.HeaderToken, root).Status)
	require.Equal(t, 403, n.Send("GET", "/v1/kv/app/password", "").Status)
}
