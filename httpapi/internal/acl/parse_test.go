package acl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

// spellings lists different ways to write the same two rules.
var spellings = []string{
	`key_prefix "a" { policy = "read" } acl = "deny"`,
	`key_prefix "a" { policy = "read", }, acl = "deny",`,
	`"key_prefix" a { "policy" = "read" } "acl" = "deny"`,
	"key_prefix \"a\"\r\n{\r\n policy = \"read\"}\r\nacl = \"deny\" # why\r\n",
	"\ufeff/* { { { { { { { { { */ Key_Prefix \"\\x61\" { Policy = \"READ\" } // ]\nacl = \"Deny\"",
	`key_prefix = { "a" = { policy = "read" } } acl = "deny" operator = ""`,
	`key_prefix { "a" { policy = "read" } } acl = "deny" key {}`,
	`key_prefix = [{ a = [{ policy = "read" }] }] acl = "deny" identity "x" { policy = "write" intentions = "read" }`,
	`{"key_prefix": {"a": {"policy": "read"}}, "acl": "deny", "operator": null}`,
	`{"//": "why", "key_prefix": {"a": {"//": "why", "policy": "read"}}, "//": ["two", "lines"], "acl": "deny"}`,
	`{"key_prefix": [{"\u0061": [{"policy": "read",},]}], "key": [], "acl": "deny",}`,
}

func TestSpellings(t *testing.T) {
	want := newRules()
	want.add(want.prefix, Key, "a", Read)
	want.plain[ACL] = Deny
	for _, text := range spellings {
		got, err := parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
}

func TestNamesAreLiteral(t *testing.T) {
	for text, name := range map[string]string{
		`key "${a}%{b}" { policy = "read" }`:    "${a}%{b}",
		`key "$${a}" { policy = "read" }`:       "$${a}",
		`key "é\"\\\n" { policy = "read" }`:     "é\"\\\n",
		`key "//" { policy = "read" }`:          "//",
		`{"key": {"//": {"policy": "read"}}}`:   "//",
		`key "policy" { policy = "read" }`:      "policy",
		`{"key": {"a\/b": {"policy": "read"}}}`: "a/b",
	} {
		r, err := parse(text)
		require.NoError(t, err, text)
		require.Equal(t, map[string]Level{name: Read}, r.exact[Key], text)
		requireStorable(t, r)
	}
}

func TestInvalidRules(t *testing.T) {
	for text, want := range map[string]string{
		`key_prefix "a" { policy = "wirte" }`:                   `line 1: policy is "wirte"; it can be read, write, deny`,
		"\nkey_prefix \"a\" { }":                                `line 2: key_prefix "a" has no policy`,
		`keys "a" { policy = "read" }`:                          `line 1: there is no rule "keys"`,
		"// why\n{\"acl\": \"read\"}":                           `cannot have comments`,
		`acl_prefix = "read"`:                                   `there is no rule "acl_prefix"`,
		`operator = "list"`:                                     `line 1: operator can be read, write or deny`,
		`operator "a" { policy = "read" }`:                      `operator takes a level in quotes`,
		`session "a" { policy = "list" }`:                       `list applies only to keys`,
		`key_prefix { policy = "read" }`:                        `line 1: key_prefix takes one name and a block`,
		`key "a" "b" { policy = "read" }`:                       `key takes one name and a block`,
		"key \"a\" {\n policy = \"read\"\n":                     `line 1: this bracket is never closed`,
		"key \"a\" {\n policy = \"read\"\n x { }}":              `line 3: key "a" cannot have "x"`,
		`key "a" { policy = "read" intentions = "read" }`:       `cannot have "intentions"`,
		`key "a" { policy = "read" Policy = "deny" }`:           `policy is set twice`,
		`key "a" { policy = read }`:                             `line 1: a value in quotes must follow`,
		`key "a" { policy = "${"read"}" }`:                      `it can be read, write, deny`,
		`key “a” { policy = "read" }`:                           `write strings in straight double quotes`,
		`key "\xff" { policy = "read" }`:                        `it is not UTF-8`,
		`key "\777" { policy = "read" }`:                        `cannot be read`,
		"operator = \"read\"\nacl =":                            `line 2: a value in quotes must follow`,
		`acl = 1e600000000`:                                     `acl takes a level in quotes`,
		"acl = " + strings.Repeat("[", 60_000):                  `nest more than 8 levels`,
		strings.Repeat(`{"a":`, 10_000):                         `nest more than 8 levels`,
		strings.Repeat("a ", 30_000):                            `line 1: `,
		strings.Repeat("#", MaxRules+1):                         `split them into several policies`,
		`{"key_prefix": {"a/": "read"}}`:                        `line 1: key_prefix takes one name and a block`,
		`{"key": {"a": []}}`:                                    `key takes one name and a block`,
		`{"acl": "read", "acl": "deny"}`:                        `acl is set twice`,
		"{\"acl\": \"read\"\n \"operator\": \"deny\"}":          `line 2: invalid character`,
		`{"acl": "read"} {"operator": "deny"}`:                  `after top-level value`,
		`{"acl": "read",`:                                       `unexpected end`,
		`{"key": [[{"a": {"policy": "read"}}]], "acl": "deny"}`: `a list can hold only objects`,
	} {
		_, err := parse(text)
		require.ErrorContains(t, err, want, excerpt(text))
		require.Less(t, len(err.Error()), 400)
	}
}

// requireStorable checks that rules mean the same after a round trip through their record.
func requireStorable(t *testing.T, r *rules) {
	t.Helper()
	text, err := r.render()
	require.NoError(t, err)
	stored, err := parseStored(text)
	require.NoError(t, err, text)
	require.Equal(t, r, stored, text)
}

// FuzzRules checks that no text crashes either parser, that no text grants access that it does not spell
// out, and that accepted rules are stored without loss.
func FuzzRules(all *testing.F) {
	f := fuzzseed.Of(all)
	for _, text := range spellings {
		f.Add(text)
	}
	f.Add(`key "k" { policy = "write" } service "${s}" { policy = "deny" intentions = "read" }`)
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = parseStored(text) // It must terminate.
		r, err := parse(text)
		if err != nil {
			return
		}
		requireStorable(t, r)
		if newRights("", "", []*rules{r}).May(Write, Key, "k") && !strings.Contains(text, `\`) {
			require.Contains(t, strings.ToLower(text), "write")
		}
	})
}
