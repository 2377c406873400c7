package archtest

import (
	"flag"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var allModules = flag.Bool("all-modules", false, "also check the adapters, whose modules have dependencies of their own")

// clientPackages match the packages of this module that a host built with the tag chordpluginonly may link. The
// node, the HTTP API and the agent must stay out.
var clientPackages = []string{
	"backend", "backend/ringadmin", "backend/hosting", "internal/locking", "backend/openbao", "internal/opentx", "backend/vault",
	"plugin", "plugin/internal/self", "plugin/internal/testhook", "plugin/proto",
	"internal/admission", "internal/base/*", "internal/popping", "internal/problem", "internal/format/conftext", "internal/format/textfile",
	"internal/host/hostkeys", "internal/host/receipt", "internal/host/mirror", "internal/host/supervisor",
}

// maxClientModules bounds the other modules that backend/hosting links with that tag.
const maxClientModules = 55

// TestPluginOnlyBuild checks that the build tag chordpluginonly keeps a host small. It checks the adapters only with
// -all-modules.
func TestPluginOnlyBuild(t *testing.T) {
	dirs := []string{"backend/hosting"}
	if *allModules {
		dirs = append(dirs, "backend/openbao", "backend/vault")
	}
	for _, dir := range dirs {
		for _, path := range listPluginOnly(t, dir, "{{.ImportPath}}") {
			name, isOurs := strings.CutPrefix(path, module+"/")
			matches := func(pattern string) bool {
				ok, _ := filepath.Match(pattern, name) // The patterns are valid.
				return ok
			}
			if isOurs && !slices.ContainsFunc(clientPackages, matches) {
				t.Errorf("%s links %s even with the tag chordpluginonly", dir, name)
			}
		}
	}
	modules := listPluginOnly(t, "backend/hosting", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}")
	require.LessOrEqual(t, len(modules), maxClientModules, "backend/hosting links %v", modules)
}

// listPluginOnly applies a template of go list to the package in dir and its dependencies, and returns the distinct
// results.
func listPluginOnly(t *testing.T, dir, template string) []string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", "chordpluginonly", "-f", template)
	cmd.Dir, cmd.Stderr = filepath.Join("../../..", dir), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s", &stderr)
	require.NotEmpty(t, out)
	return slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
}

// A host that loads a separate binary, and its tests, need none of the node's dependencies.
func TestPluginLinksNoNode(t *testing.T) {
	for _, path := range goList(t, ".", "-deps", "./plugin", "./plugin/plugintest") {
		require.NotRegexp(t, "pebble|memberlist|hashicorp/hcl", path)
	}
}
