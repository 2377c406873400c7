package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// tooling are the directories whose code does not ship. It plays hosts and clients, so it spells out what they send.
var tooling = []string{"backend/backendtest/", "examples/", "integration/", "internal/harness/", "internal/host/hostsim/", "internal/host/pghost/", "internal/testutil/", simulators}

func hasAnyPrefix(path string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// inspectShipped calls visit with each node of the main module, except for tests and tooling.
func inspectShipped(t *testing.T, visit func(file string, n ast.Node)) {
	for dir, p := range packages(t) {
		if len(p.GoFiles) == 0 || hasAnyPrefix(dir+"/", tooling) {
			continue
		}
		for name, file := range parseDir(t, dir) {
			for n := range ast.Preorder(file) {
				visit(name, n)
			}
		}
	}
}

// ownedLiterals lists the string literals that only one package may spell. A pattern matches the source text after the
// opening quote. If within is set, the rule applies only below that directory. It does not apply below except.
var ownedLiterals = []struct {
	owner, within string
	except        []string
	pattern       *regexp.Regexp
}{
	// The kernel's /sys is not that of a host. The stores know the host's lock, and lie below package hostkeys.
	{"internal/host/hostkeys/", "", []string{"internal/base/freememory/", "internal/base/ringkeys/idle.go"}, regexp.MustCompile(`^/?(core|sys|logical|namespaces)/`)},
	{"internal/base/ringkeys/", "", nil, regexp.MustCompile(`^\\x00(ring"|access/)`)},
	// Any of these errors can end a restore, which must then correct the claim.
	{"internal/base/phrase/", componentDir, []string{protocols, store}, regexp.MustCompile(phrase.NothingChanged)},
	{"internal/base/phrase/", protocols + "txn/", nil, regexp.MustCompile(phrase.NothingChanged)},
}

func TestLiteralsHaveOneOwner(t *testing.T) {
	inspectShipped(t, func(file string, n ast.Node) {
		literal, ok := n.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			return
		}
		for _, rule := range ownedLiterals {
			applies := strings.HasPrefix(file, rule.within) && !strings.HasPrefix(file, rule.owner)
			if hasAnyPrefix(file, rule.except) {
				continue
			}
			if applies && rule.pattern.MatchString(literal.Value[1:]) {
				t.Errorf("%s spells %s; use a constant of %s", file, literal.Value, rule.owner)
			}
		}
	})
}

// textMatch matches a call that searches the text of an error for a literal with words.
var textMatch = regexp.MustCompile(`^strings\.\w+\([\w.]+\.(Error\(\)|Message), "([^"]*[a-z][^"]*)"`)

// allowedMatches are the literals that such a call may have. All but the last come from libraries without error values.
var allowedMatches = []string{
	"does not match",          // crypto/tls
	"held by current process", // Pebble
	"incompatible API version with plugin. Plugin version: ", // go-plugin
	"json: ", // encoding/json
	"server gave HTTP response to HTTPS client", // net/http
	"sockaddr.Parse:", // go-sockaddr
	"data directory ", // before the value of data_dir, to name that setting
}

func TestErrorsAreNotMatchedByLiterals(t *testing.T) {
	inspectShipped(t, func(file string, n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return
		}
		match := textMatch.FindStringSubmatch(types.ExprString(call))
		if match != nil && !slices.Contains(allowedMatches, match[2]) {
			t.Errorf("%s searches an error for %q; use a cause, or package phrase between processes", file, match[2])
		}
	})
}
