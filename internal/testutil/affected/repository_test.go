package main

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestAffectedBy(t *testing.T) {
	builds := []string{"internal/testutil/testbinary"}
	r := repository{
		files: fstest.MapFS{
			"ring/host/go.mod":   {},
			"node/flags_test.go": {Data: []byte(`os.ReadFile("../docs/reference.md")`)},
		},
		packages: map[string]pkg{
			"ring":                       {},
			"node":                       {imports: []string{"ring"}, testImports: []string{"fixture"}, testFiles: []string{"node/flags_test.go"}},
			"fixture":                    {},
			"cmd/chord-plugin":           {imports: []string{"node"}},
			"docs":                       {testImports: builds},
			"plugin":                     {testImports: builds},
			"plugin/internal/testplugin": {},
		},
	}
	for _, c := range []struct{ name, file, packages, modules string }{
		{"importers and tests of the binary", "ring/id.go", "cmd/chord-plugin docs " + checksCode + " node ring", ""},
		{"embedded file", "node/ui/index.html", "cmd/chord-plugin docs node", ""},
		{"test", "ring/id_test.go", checksCode + " ring", ""},
		{"test data", "ring/testdata/script/a.txt", "ring", ""},
		{"fixture", "fixture/ring.go", "fixture " + checksCode + " node", ""},
		{"test plugin", "plugin/internal/testplugin/main.go", checksCode + " plugin plugin/internal/testplugin", ""},
		{"page", "docs/design.md", "docs", ""},
		{"page that a test reads", "docs/reference.md", "docs node", ""},
		{"nested module", "ring/host/sdk/a.go", checksCode, "ring/host"},
		{"dependencies", "go.sum", "cmd/chord-plugin docs fixture node plugin plugin/internal/testplugin ring", ""},
		{"no package", "Makefile", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			packages, modules := r.affectedBy([]string{c.file})
			require.Equal(t, c.packages, strings.Join(packages, " "))
			require.Equal(t, c.modules, strings.Join(modules, " "))
		})
	}
}
