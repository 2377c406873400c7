package archtest

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/chord-plugin/chord-plugin"

// allowedImports lists the packages of this module that each package may import. A package that is not listed may
// import none of them. Unlisted packages under internal, plugin/internal, integration and examples are exempt, and
// components_test.go has the rules for chord/internal.
var allowedImports = map[string][]string{
	"backend":             {"internal/base/sleep"},
	"backend/memory":      {"backend", "internal/base/uuid", "internal/base/phrase"},
	"backend/locking":     {"backend"},
	"backend/opentx":      {"backend"},
	"backend/backendtest": {"backend"},
	"chord/ring":          {},
	"chord/register":      {"chord/ring", "internal/base/diskspace"},
	"chord/fence":         {"chord/register", "chord/ring"},
	"chord/txn":           {"chord/register", "internal/base/phrase"},
	"chord/session":       {"chord/register", "chord/txn"},
	"chord/store":         {"chord/ring", "chord/register", "internal/base/diskspace", "internal/base/openfiles", "internal/base/tick", barriers},
	"gossip":              {"chord/ring", "internal/base/chanlock", "internal/base/env", "internal/base/tick", "internal/base/fairshare", "internal/base/msgcheck", "internal/base/printable"},
	"mesh":                {"chord/ring", "internal/base/env", "internal/base/tick", "internal/base/fairshare", "internal/base/msgcheck"},
	"chord": {
		"backend", "backend/locking", "chord/ring", "chord/register", "chord/txn", "chord/store", "gossip", "mesh", "internal/base/env", "internal/protocol/increment", "internal/protocol/restart", "internal/protocol/vote",
		"chord/internal/core", "chord/internal/replica", "chord/internal/list", "chord/internal/fencing", "chord/internal/repair", "chord/internal/kv",
		"chord/internal/feed", "chord/internal/watch", "chord/internal/gc", "chord/internal/membership", "chord/internal/bootstrap", "chord/internal/snapshot", "chord/internal/health",
	},
	"internal/base/admission":       {"backend"},
	"internal/protocol/antientropy": {"chord/register", "chord/ring"},
	"internal/protocol/cut":         {"chord/register", "chord/ring"},
	"internal/protocol/feed":        {"backend", "chord/register", "chord/ring", "internal/protocol/listing", "internal/base/phrase"},
	"internal/protocol/increment":   {"backend"},
	"internal/protocol/listing":     {"backend", "chord/register", "chord/ring", "chord/txn"},
	"internal/protocol/vote":        {"chord/register", "chord/ring"},
	"internal/protocol/proximity":   {"chord/register", "chord/ring"},
	"internal/protocol/reconfig":    {"chord/ring"},
	"internal/protocol/restart":     {"chord/ring"},
	"internal/protocol/restore":     {"backend", "chord/fence", "chord/register", "chord/ring", "chord/txn", "internal/base/standby", "internal/protocol/listing", "internal/base/phrase"},
	"internal/protocol/tombstone":   {"chord/register", "chord/ring"},
	"internal/protocol/transfer":    {"chord/register", "chord/ring"},
	"internal/salvage":              {"backend", "chord/register", "chord/ring", "chord/store", "internal/format/jsonl", "internal/format/snapfile", "internal/protocol/vote", "internal/base/ringkeys"},
	"plugin/plugintest":             {"backend", "internal/base/sleep", "internal/testutil/faultnet", "internal/testutil/ports", "plugin", "plugin/internal/testhook"},
	"internal/testutil/faultnet":    {},
	"internal/testutil/ports":       {},
	"plugin/proto":                  {},
	"plugin":                        {"backend", "backend/locking", "backend/opentx", "internal/base/admission", "internal/base/logfields", "internal/supervisor", "plugin/internal/testhook", "plugin/proto"},
	"httpapi":                       {"backend", "backend/locking", "httpapi/internal/catalog", "httpapi/internal/server", "httpapi/internal/wire", "internal/base/admission", "internal/base/unixsock", "internal/base/valuelimit"},
	"httpapi/internal/wire":         {"backend", "internal/base/phrase"},
	"httpapi/internal/catalog":      {"backend", "httpapi/internal/acl", "httpapi/internal/wire"},
	"httpapi/internal/blocking":     {"backend"},
	"httpapi/internal/server":       {"backend", "backend/opentx", "httpapi/internal/acl", "httpapi/internal/blocking", "httpapi/internal/catalog", "httpapi/internal/wire", "internal/base/admission", "internal/base/connlimit", "internal/base/preflight", "internal/format/jsonl", "internal/format/snapfile", "internal/format/strictjson", "internal/base/phrase"},
	"httpapi/internal/apitest":      {"backend", "backend/memory", "httpapi/internal/wire"},
	"httpapi/internal/acl":          {"backend", "internal/base/tick", "internal/base/uuid", "internal/format/strictjson", "internal/base/ringkeys", "internal/base/phrase"},
	"cmd/chord-plugin":              {"backend", "chord/ring", "cmd/chord-plugin/internal/bundle", "cmd/chord-plugin/internal/history", "cmd/chord-plugin/internal/install", "cmd/chord-plugin/internal/points", "cmd/chord-plugin/internal/throwaway", "internal/base/deadman", "internal/base/sleep", "internal/base/standby", "cmd/chord-plugin/internal/ringdir", "cmd/chord-plugin/internal/s3", "httpapi", "internal/agent", "internal/agent/backup", "internal/base/logfields", "internal/base/problem", "internal/agent/pki", "internal/format/strictjson", "internal/format/jsonl", "internal/format/verdict", "internal/migrate", "internal/pgsocket", "internal/salvage", "internal/base/printable", "internal/format/textfile", "internal/format/snapfile", "internal/base/atomicfile", "plugin", "internal/base/hostkeys", "internal/base/phrase"},
	"cmd/chord-plugin/internal/s3":  {"internal/agent/backup", "internal/base/sleep", "internal/format/conftext", "internal/format/textfile"},
	"backend/hosting":               {"backend", "internal/agent", "internal/base/chanlock", "internal/base/diskspace", "internal/base/hostkeys", "internal/base/receipt", "internal/base/sleep", "internal/format/conftext", "internal/format/textfile", "internal/mirror", "plugin", "internal/invalidation", "internal/supervisor"},
	"internal/supervisor":           {"backend", "internal/base/sleep"},
	"internal/invalidation":         {"backend", "internal/base/hostkeys", "internal/base/sleep", "internal/mirror"},
	"internal/mirror":               {"backend", "internal/base/diskspace", "internal/base/hostkeys", "internal/base/sleep"},

	"cmd/chord-plugin/internal/ringdir":   {"cmd/chord-plugin/internal/bundle", "cmd/chord-plugin/internal/s3", "internal/agent", "internal/agent/backup", "internal/agent/pki", "internal/base/atomicfile", "internal/base/uuid", "internal/format/textfile"},
	"cmd/chord-plugin/internal/history":   {"cmd/chord-plugin/internal/points", "internal/base/hostkeys"},
	"cmd/chord-plugin/internal/throwaway": {"backend", "backend/memory", "internal/base/hostkeys", "internal/base/sleep", "internal/pgsocket"},
	"cmd/chord-plugin/internal/points":    {"internal/agent/backup", "internal/format/jsonl", "internal/format/snapfile"},
	"cmd/chord-plugin/internal/install":   {"cmd/chord-plugin/internal/bundle", "internal/agent", "internal/base/atomicfile"},
}

// pure lists the packages that may import neither third-party libraries nor the standard packages in
// impure, which block or perform I/O.
var pure = []string{"chord/ring", "chord/register", "chord/fence", "chord/txn", "chord/session", "internal/protocol/antientropy", "internal/protocol/cut", "internal/protocol/feed", "internal/protocol/increment", "internal/protocol/listing", "internal/protocol/proximity", "internal/protocol/reconfig", "internal/protocol/restart", "internal/protocol/restore", "internal/protocol/tombstone", "internal/protocol/transfer", "internal/protocol/vote"}

var impure = []string{"os", "net", "context", "log", "log/slog", "io/fs", "time/tzdata", "sync/atomic"}

// libraryUsers maps a library to the packages that may import it.
var libraryUsers = map[string][]string{
	// Version 0.7 has removed this package, and a host may require that version.
	"github.com/hashicorp/go-metrics/compat": {},

	// Hosts must not link an S3 client. Only the program itself can import this package.
	"github.com/minio/minio-go/v7": {"cmd/chord-plugin/internal/s3"},
	"github.com/go-ini/ini":        {"cmd/chord-plugin/internal/s3"},

	// Nor do they link the PostgreSQL socket.
	"github.com/jackc/pgx/v5": {"internal/pgsocket", "internal/testutil/pghost"},

	"github.com/hashicorp/memberlist":     {"gossip", "internal/base/env", "internal/sim/simnet"},
	"github.com/hashicorp/go-msgpack/v2":  {"gossip", "mesh", "internal/migrate"},
	"github.com/klauspost/compress":       {"httpapi/internal/server"},
	"github.com/cockroachdb/pebble/v2":    {"chord/store", "internal/base/env", "internal/mirror", "internal/testutil/quotafs"},
	"google.golang.org/grpc":              {"plugin", "plugin/proto"},
	"go.etcd.io/bbolt":                    {"internal/migrate", "internal/migrate/migratetest"},
	"google.golang.org/protobuf":          {"plugin", "plugin/proto", "internal/migrate", "internal/migrate/migratetest"},
	"github.com/hashicorp/go-plugin":      {"plugin"},
	"github.com/hashicorp/cli":            {"cmd/chord-plugin"},
	"github.com/hashicorp/hcl":            {"cmd/chord-plugin/internal/throwaway", "httpapi/internal/acl", "internal/agent", "internal/format/conftext"},
	"github.com/anishathalye/porcupine":   {"backend/backendtest", "internal/sim/ringsim", "internal/sim/txnsim", "integration"},
	"github.com/prometheus/client_golang": {"internal/agent"},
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

// exempt reports whether a package that is not listed in allowedImports may import all others.
func exempt(path string) bool {
	if _, listed := allowedImports[path]; listed {
		return false
	}
	for _, dir := range []string{"internal/", "integration", "examples/", "plugin/internal/", componentDir} {
		if strings.HasPrefix(path, dir) {
			return true
		}
	}
	return false
}

func TestImportDirection(t *testing.T) {
	for path, p := range packages(t) {
		for _, imp := range p.Imports {
			dep, isOurs := strings.CutPrefix(imp, module+"/")
			if !isOurs || exempt(path) {
				continue
			}
			if allowed, listed := allowedImports[path]; !listed {
				t.Errorf("%s is not in the table of this test; add it, with what it may import", path)
			} else if !slices.Contains(allowed, dep) {
				t.Errorf("%s imports %s; it may import %v", path, dep, allowed)
			}
		}
	}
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

func TestPurePackages(t *testing.T) {
	pkgs := packages(t)
	for _, path := range pure {
		for _, imp := range pkgs[path].Imports {
			if slices.Contains(impure, imp) || strings.Contains(imp, ".") && !strings.HasPrefix(imp, module) {
				t.Errorf("%s must be pure, but imports %s", path, imp)
			}
		}
	}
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
