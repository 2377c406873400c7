package acl

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/backend"
)

// anyUTF8 favors characters that JSON or HCL escapes, normalizes or evaluates.
var anyUTF8 = rapid.OneOf(
	rapid.String(),
	rapid.StringOf(rapid.RuneFrom([]rune("/$%{}\\\"\n\x00e\u0301\u0600\U000110bd\u2028\ufffd\ufeff"))),
	rapid.SampledFrom([]string{"//", "${a}", "\u0600\u0600", "policy"}),
)

var anyText = rapid.OneOf(anyUTF8, anyUTF8, rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) }))

// readBack returns the record as an agent reads it once it is stored.
func readBack(t *rapid.T, name string, r record) record {
	op, err := set(name, r)
	require.NoError(t, err)
	got, err := decode(op.Key, &backend.Entry{Value: op.Value})
	require.NoError(t, err)
	return got
}

func TestEveryTokenIsReadableOrRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		anyTime := func() time.Time {
			seconds := rapid.OneOf(rapid.Int64Range(0, 1<<37), rapid.Int64Range(-1<<40, 1<<40)).Draw(t, "seconds")
			zone := time.FixedZone("", 60*rapid.IntRange(-25*60, 25*60).Draw(t, "zone"))
			return time.Unix(seconds, rapid.Int64Range(0, 1e9-1).Draw(t, "nanoseconds")).In(zone)
		}
		want := Token{
			Accessor: anyUTF8.Draw(t, "accessor"), Description: anyText.Draw(t, "description"), Policies: rapid.SliceOf(anyUTF8).Draw(t, "policies"),
			Created: time.Unix(1<<31, 1).UTC(), Local: rapid.Bool().Draw(t, "local"), hash: hashOf("secret"),
		}
		if rapid.Bool().Draw(t, "expires") {
			want.Expires = anyTime()
		}
		if err := want.check(); err != nil {
			require.Equal(t, backend.Invalid, backend.CodeOf(err))
			return
		}
		got := readBack(t, tokenRecord+want.hash, &want).(*Token)
		require.True(t, want.Expires.Equal(got.Expires), "%v became %v", want.Expires, got.Expires)
		got.Expires, got.grant = want.Expires, nil
		require.Equal(t, &want, got)
	})
}

// A policy's text is stored as written, and agents enforce what it says.
func TestEveryPolicyIsReadableOrRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var text strings.Builder
		for range rapid.IntRange(0, 4).Draw(t, "rules") {
			name, err := json.Marshal(anyUTF8.Draw(t, "name"))
			require.NoError(t, err)
			fmt.Fprintf(&text, "%s%s %s { policy = %q }\n", rapid.SampledFrom(named).Draw(t, "resource"),
				rapid.SampledFrom([]string{"", "_prefix"}).Draw(t, "suffix"), name, rapid.SampledFrom([]string{"deny", "read", "write"}).Draw(t, "level"))
		}
		fmt.Fprintf(&text, "operator = \"read\" # %s", anyText.Draw(t, "comment"))
		want := Policy{ID: "id", Name: "name", Description: anyText.Draw(t, "description"), Rules: text.String()}
		if rapid.Bool().Draw(t, "datacenters") {
			want.Datacenters = []string{"other", testDatacenter}
		}
		var err error
		if want.rules, err = parse(want.Rules); err != nil || want.check() != nil {
			return
		}
		want.enforced, err = want.compile(nil, testDatacenter)
		require.NoError(t, err)
		require.Equal(t, &want, readBack(t, policyRecord+want.ID, &want))
	})
}
