package archtest

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/chord-plugin/chord-plugin"

// pure lists the packages that may import neither third-party libraries nor the standard packages in impure, which
// block or perform I/O. Of this module, they may import each other and the packages in belowPure. An entry that ends
// with a slash stands for all packages below it.
var pure = []string{"chord/ring", "chord/internal/protocol/", "internal/backup/increment"}

var belowPure = []string{"backend", "internal/backup/standby", "internal/base/diskspace", "internal/base/phrase", "internal/base/ringkeys", "internal/base/shell"}

// pureLibraries are the exceptions among the libraries: data structures that use no clock, goroutine or I/O.
var pureLibraries = []string{"github.com/google/btree"}

var impure = []string{"os", "net", "context", "log", "log/slog", "io/fs", "time/tzdata", "sync/atomic"}

// libraryUsers maps a library to the packages that may import it.
var libraryUsers = map[string][]string{
	// Version 0.7 has removed this package, and a host may require that version.
	"github.com/hashicorp/go-metrics/compat": {},

	"github.com/minio/minio-go/v7": {"internal/backup/s3"},
	"gopkg.in/ini.v1":              {"internal/backup/s3"},

	"github.com/jackc/pgx/v5": {"internal/host/pgsocket", "internal/host/pghost"},

	"github.com/hashicorp/memberlist":     {"gossip", "internal/base/env", "internal/testutil/simnet"},
	"github.com/hashicorp/go-msgpack/v2":  {"gossip", "mesh", "internal/migrate"},
	"github.com/klauspost/compress":       {"httpapi/internal/server"},
	"github.com/cockroachdb/pebble/v2":    {"chord/internal/store", "internal/base/env", "internal/base/memfs", "internal/host/mirror", "internal/testutil/quotafs"},
	"google.golang.org/grpc":              {"plugin", "plugin/proto"},
	"go.etcd.io/bbolt":                    {"internal/migrate", "internal/migrate/migratetest"},
	"google.golang.org/protobuf":          {"plugin", "plugin/proto", "internal/migrate", "internal/migrate/migratetest"},
	"github.com/hashicorp/go-plugin":      {"plugin"},
	"github.com/posener/complete":         {"agent/command"},
	"github.com/hashicorp/hcl":            {"agent/command/internal/baoconf", "agent/command/internal/throwaway", "httpapi/internal/acl", "agent/internal/agent", "internal/format/conftext"},
	"github.com/anishathalye/porcupine":   {"backend/backendtest", "chord/internal/sim/linearize", "chord/internal/sim/ringsim", "chord/internal/sim/txnsim", "integration", "internal/harness/judge"},
	"github.com/prometheus/client_golang": {"agent/internal/agent"},
}

type pkg struct {
	ImportPath, Name, Doc string
	Imports, TestImports  []string
	XTestImports          []string
	GoFiles               []string
}

// packages returns the packages of the module, as reported by go list.
func packages(t *testing.T) map[string]pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Name,Doc,Imports,TestImports,XTestImports,GoFiles", module+"/...")
	cmd.Dir = "../../.."
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	pkgs := map[string]pkg{}
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs[strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")] = p
	}
	if len(pkgs) < 10 {
		t.Fatalf("only %d packages found", len(pkgs))
	}
	return pkgs
}

func TestLibraryImports(t *testing.T) {
	for path, p := range packages(t) {
		for _, imp := range p.Imports {
			for lib, users := range libraryUsers {
				if imp != lib && !strings.HasPrefix(imp, lib+"/") {
					continue
				}
				if !slices.ContainsFunc(users, func(u string) bool { return path == u || strings.HasPrefix(path, u+"/") }) {
					t.Errorf("%s imports %s; only %v may", path, imp, users)
				}
			}
		}
	}
}

// isAmong reports whether a package is in the list. An entry that ends with a slash stands for all packages below it.
func isAmong(path string, list []string) bool {
	return slices.ContainsFunc(list, func(entry string) bool {
		return path == entry || strings.HasSuffix(entry, "/") && strings.HasPrefix(path, entry)
	})
}

func TestPurePackages(t *testing.T) {
	seen := 0
	for path, p := range packages(t) {
		if !isAmong(path, pure) {
			continue
		}
		seen++
		for _, imp := range p.Imports {
			allowed := !slices.Contains(impure, imp) && !strings.Contains(imp, ".") || slices.Contains(pureLibraries, imp)
			if dep, isOurs := strings.CutPrefix(imp, module+"/"); isOurs {
				allowed = isAmong(dep, pure) || isAmong(dep, belowPure)
			}
			if !allowed {
				t.Errorf("%s must be pure, but imports %s", path, imp)
			}
		}
	}
	require.Greater(t, seen, len(pure))
}

func TestPackageComments(t *testing.T) {
	for path, p := range packages(t) {
		want := "Package " + p.Name + " "
		if p.Name == "main" {
			want = "Command "
		}
		if len(p.GoFiles) > 0 && !strings.HasPrefix(p.Doc, want) && path != "plugin/proto" {
			t.Errorf("%s has no package comment that begins with %q", path, want)
		}
	}
}

// goList runs "go list" in the module in dir and returns the lines that it prints.
func goList(t *testing.T, dir string, args ...string) []string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
	cmd.Dir, cmd.Stderr = filepath.Join("../../..", dir), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "go list in %s: %s", dir, &stderr)
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })
}
