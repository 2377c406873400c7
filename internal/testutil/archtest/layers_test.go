package archtest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layers shows the folders. A package belongs to the longest one that contains it. Outside its tests, it may import that
// folder and the rows below it. Only the folders of the first row may also import each other. Three spaces separate the
// folders of a row from its description.
const layers = `
    cmd  integration  examples  docs  internal/harness   programs, and tests of the whole product
    plugin/builtin                                       the plugin in a host's own binary
    agent/command                                        the commands
    internal/host/pgsocket  internal/host/hostsim        the PostgreSQL socket, and simulated servers
    backend/hosting                                      what the socket and the adapters share
    agent                                                settings, installation, web UI
    chord                                                the node, its protocols and their simulators
    plugin  httpapi  gossip  mesh                        connections to hosts, clients and peers
    internal  chord/ring                                 formats, backups, locks and test tools; placement
    backend                                              the contract, in memory and as a test suite
    internal/base                                        small helpers
`

// foundations lists packages that others build on, and all that they may import of this module. The layers alone
// would allow them much more.
var foundations = []struct{ packages, imports []string }{
	{[]string{"internal/locking", "internal/opentx"}, []string{"backend", "internal/base/"}},
	{[]string{"gossip", "mesh"}, []string{"chord/ring", "internal/base/"}},
	{[]string{"chord/internal/store"}, []string{"chord/internal/protocol/register", "chord/ring", "internal/base/", barriers}},
}

// onlyInTheProgram lists the packages that a host links only through plugin/builtin, with the libraries that they need.
var onlyInTheProgram = []string{"agent/command", "internal/backup/s3", "internal/host/pgsocket"}

// rowOf returns the folder that a package belongs to, and its row in layers, counted from the top.
func rowOf(t *testing.T, path string) (folder string, row int) {
	t.Helper()
	for i, line := range strings.Split(strings.TrimSpace(layers), "\n") {
		folders, _, _ := strings.Cut(strings.TrimSpace(line), "   ")
		for f := range strings.FieldsSeq(folders) {
			if strings.HasPrefix(path+"/", f+"/") && len(f) > len(folder) {
				folder, row = f, i
			}
		}
	}
	require.NotEmpty(t, folder, "%s is in no layer; see CONTRIBUTING.md for where it belongs", path)
	return folder, row
}

// importable lists the packages of this module that other programs can import. backend/doc.go says which are for users.
var importable = []string{
	"agent", "agent/command", "backend", "backend/backendtest", "backend/hosting", "backend/memory", "backend/ringadmin",
	"chord", "chord/ring", "gossip", "httpapi", "mesh", "plugin", "plugin/builtin", "plugin/plugintest", "plugin/proto",
}

func TestEverythingElseIsInternal(t *testing.T) {
	var found []string
	for path, p := range packages(t) {
		if p.Name != "main" && len(p.GoFiles) > 0 && !slices.Contains(strings.Split(path, "/"), "internal") {
			found = append(found, path)
		}
	}
	require.ElementsMatch(t, importable, found)
}

func TestImportsFollowTheLayers(t *testing.T) {
	for path, p := range packages(t) {
		folder, row := rowOf(t, path)
		for _, imp := range p.Imports {
			dep, isOurs := strings.CutPrefix(imp, module+"/")
			if !isOurs || row == 0 {
				continue
			}
			depFolder, depRow := rowOf(t, dep)
			if depFolder != folder && depRow <= row {
				t.Errorf("%s imports %s, which is not below it:%s", path, dep, layers)
			}
		}
	}
}

func TestFoundationsImportLittle(t *testing.T) {
	pkgs := packages(t)
	for _, rule := range foundations {
		for _, path := range rule.packages {
			require.Contains(t, pkgs, path)
			for _, imp := range pkgs[path].Imports {
				if dep, isOurs := strings.CutPrefix(imp, module+"/"); isOurs && !isAmong(dep, rule.imports) {
					t.Errorf("%s imports %s; it may import %v", path, dep, rule.imports)
				}
			}
		}
	}
}

func TestContributingShowsTheLayers(t *testing.T) {
	text, err := os.ReadFile(repositoryRoot + "/CONTRIBUTING.md")
	require.NoError(t, err)
	require.Contains(t, string(text), layers)
}

func TestHostsLinkNothingThatOnlyTheProgramNeeds(t *testing.T) {
	linked := goList(t, ".", "-deps", "./agent", "./backend/...", "./chord", "./httpapi", "./plugin", "./plugin/plugintest")
	if *allModules {
		linked = slices.Concat(linked, goList(t, "backend/vault", "-deps", "."), goList(t, "backend/openbao", "-deps", "."))
	}
	inProgram := goList(t, ".", "-deps", "./cmd/chord-plugin")
	for _, path := range onlyInTheProgram {
		require.Contains(t, inProgram, module+"/"+path)
		require.NotContains(t, linked, module+"/"+path)
	}
}

func TestProgramLinksNoTestTools(t *testing.T) {
	for _, linked := range goList(t, ".", "-deps", "./cmd/chord-plugin") {
		if path, isOurs := strings.CutPrefix(linked, module+"/"); isOurs && hasAnyPrefix(path+"/", tooling) {
			t.Errorf("the program links %s, which is for tests", path)
		}
	}
}
