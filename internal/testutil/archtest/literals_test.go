package archtest

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// tooling are the directories whose code does not ship. It plays hosts and clients, so it spells out what they send.
var tooling = []string{"backend/backendtest/", "examples/", "integration/", "internal/sim/", "internal/testutil/", simulation + "/"}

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
// opening quote. If within is set, the rule applies only below that directory.
var ownedLiterals = []struct {
	owner, within string
	pattern       *regexp.Regexp
}{
	{"internal/base/hostkeys/", "", regexp.MustCompile(`^/?(core|sys|logical|namespaces)/`)},
	{"internal/base/ringkeys/", "", regexp.MustCompile(`^\\x00(ring"|access/)`)},
}

func TestLiteralsHaveOneOwner(t *testing.T) {
	inspectShipped(t, func(file string, n ast.Node) {
		literal, ok := n.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			return
		}
		for _, rule := range ownedLiterals {
			applies := strings.HasPrefix(file, rule.within) && !strings.HasPrefix(file, rule.owner)
			if applies && rule.pattern.MatchString(literal.Value[1:]) {
				t.Errorf("%s spells %s; use a constant of %s", file, literal.Value, rule.owner)
			}
		}
	})
}
