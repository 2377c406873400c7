// Package packaging_test checks the scripts that build packages and releases. A stand-in replaces the
// compiler, so the tests need no cross-compilation.
package packaging_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeGo writes the platform and the arguments of a build in place of the binary, and fails for
// BROKEN_OS. It lists the real dependencies, but only once and for this machine. The images, which have
// tests of their own, become one empty file.
const fakeGo = `#!/usr/bin/env bash
set -e
case "$1 $2" in
build*)
	[ "$GOOS" != "$BROKEN_OS" ]
	echo "$GOOS/$GOARCH ${*:1:$#-3}" >"${@: -2:1}" ;;
"list -buildvcs=false")
	[ -f "$0.list" ] || env -u GOOS -u GOARCH go "$@" >"$0.list"
	cat "$0.list" ;;
"-C cmd/chord-plugin/package/image") touch "$5/chord-plugin-$6-image.oci.tar" ;;
-C*) [ "$3" != "$BROKEN_COMMAND" ] ;;
"env GOVERSION") echo "${GO_VERSION:-go1.27.99}" ;;
*) go "$@" ;;
esac
`

// fakeDpkgDeb lets the tests run on distributions without dpkg. It writes the control file as the package.
const fakeDpkgDeb = `#!/usr/bin/env bash
cp "${@: -2:1}/DEBIAN/control" "${@: -1}"
`

// passChecks runs the real release-check, with "help" as its only check.
const passChecks = `printf '%s\n' 'include Makefile' 'CI = help' 'CI_BACKGROUND =' 'RELEASE_ONLY =' >../checks.mk
	GO=go make -f ../checks.mk release-check`

var (
	relativeLink = regexp.MustCompile(`\]\(([^():#\s]+)[#)]`)
	code         = regexp.MustCompile("(?ms)^```.*?^```|`[^`\n]*`")
)

// A workspace is a temporary directory. Its subdirectory "checkout" is a repository with one commit,
// which holds the project's current files.
type workspace struct{ dir string }

func newWorkspace(t *testing.T) workspace {
	w := workspace{t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "fake-go"), []byte(fakeGo), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "dpkg-deb"), []byte(fakeDpkgDeb), 0o700))
	project, err := filepath.Abs("../../..")
	require.NoError(t, err)
	w.run(t, `mkdir checkout
		(cd "$1" && git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T -) | tar -x -C checkout
		cd checkout; git init -q; git -c core.compression=0 add -A; cmd/chord-plugin/package/require-version 1.2.3-rc.1
		git -c user.name=test -c user.email=test@example.invalid -c maintenance.auto=false commit -q -a -m test`, project)
	return w
}

// try runs a Bash script in the workspace, isolated from the caller's settings for Git and make.
func (w workspace) try(t *testing.T, script string, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir = w.dir
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "GIT_") && !strings.HasPrefix(v, "MAKE") && !strings.HasPrefix(v, "VERSION=") && !strings.HasPrefix(v, "PGO=") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	cmd.Env = append(cmd.Env, "GO="+filepath.Join(w.dir, "fake-go"), "PATH="+os.Getenv("PATH")+":"+w.dir, "GIT_CONFIG_GLOBAL="+os.DevNull)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (w workspace) run(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := w.try(t, script, args...)
	require.NoError(t, err, out)
	return out
}

func TestRelease(t *testing.T) {
	const release = "checkout/bin/release/1.2.3-rc.1"
	w := newWorkspace(t)
	out, err := w.try(t, "make -C checkout release VERSION=1.2.3-rc.1")
	require.Error(t, err)
	require.Contains(t, out, "has not passed all checks")
	w.run(t, "cd checkout; "+passChecks+"; make release VERSION=1.2.3-rc.1")
	sums := w.run(t, "cat "+release+"/SHA256SUMS")

	t.Run("files", func(t *testing.T) {
		want := []string{
			"chord-plugin_1.2.3-rc.1_amd64.deb", "chord-plugin_1.2.3-rc.1_arm64.deb",
			"chord-plugin-1.2.3-rc.1-darwin-amd64.tar.gz", "chord-plugin-1.2.3-rc.1-darwin-arm64.tar.gz",
			"chord-plugin-1.2.3-rc.1-linux-amd64.tar.gz", "chord-plugin-1.2.3-rc.1-linux-arm64.tar.gz",
			"chord-plugin-1.2.3-rc.1-image.oci.tar", "chord-plugin-1.2.3-rc.1.tgz",
		}
		require.ElementsMatch(t, append(want, "SHA256SUMS"), strings.Fields(w.run(t, "ls -A "+release)))
		require.Equal(t, want, strings.Fields(w.run(t, "cd "+release+"; sha256sum --quiet -c SHA256SUMS; cut -c67- SHA256SUMS")))
	})

	t.Run("contents", func(t *testing.T) {
		for _, platform := range []string{"linux/amd64", "darwin/arm64"} {
			name := "chord-plugin-1.2.3-rc.1-" + strings.ReplaceAll(platform, "/", "-")
			binary := w.run(t, `tar -xzf "$1/$2.tar.gz"; cat "$2/usr/bin/chord-plugin"`, release, name)
			require.Regexp(t, "^"+platform+` .*-pgo=off .*main.version=1.2.3-rc.1 -X 'main.releaseCommit=\w{12}'`, binary)

			doc := filepath.Join(w.dir, name, "usr/share/doc/chord-plugin")
			for _, file := range []string{
				"docs/hosts/adapter.md", "docs/web-ui.png", "docs/overview.svg",
				"examples/host/main.go", "alerts.yml",
			} {
				_, err := os.Stat(filepath.Join(doc, file))
				require.NoError(t, err)
			}
			require.Greater(t, checkLinks(t, doc), 100, "links checked")
			require.Regexp(t, `(?m)^=+ github.com/cockroachdb/pebble/v2@\S+: LICENSE$`, w.run(t, `grep ^==== "$1/THIRD-PARTY-NOTICES"`, doc))
		}
	})

	t.Run("chart", func(t *testing.T) {
		chart := w.run(t, "tar -xzOf "+release+"/*.tgz chord-plugin/Chart.yaml")
		require.Contains(t, chart, `version: "1.2.3-rc.1"`)
		require.Contains(t, chart, `appVersion: "1.2.3-rc.1"`)
	})

	t.Run("checkout", func(t *testing.T) {
		read := func(file string) string { return w.run(t, `cat "checkout/cmd/chord-plugin/$1"`, file) }
		require.Contains(t, read("../../agent/command/version.go"), `const SourceVersion = "1.2.3-rc.1"`)
		require.Contains(t, read("package/chart/Chart.yaml"), "\nversion: 1.2.3\nappVersion: \"1.2.3-rc.1\"\n")
		for _, manifest := range []string{"chord-plugin.yaml", "chord-plugin-no-zones.yaml"} {
			require.Contains(t, read("package/kubernetes/"+manifest), `image: "chord-plugin:1.2.3-rc.1"`)
		}
	})

	t.Run("reproducible", func(t *testing.T) {
		require.Equal(t, sums, w.run(t, `umask 077; git clone -q checkout other; mkdir -m 2700 tmp
			mkdir other/bin; cp -r checkout/bin/release-check other/bin
			TMPDIR=$PWD/tmp TZ=Asia/Tokyo make -C other release VERSION=1.2.3-rc.1 >log 2>&1 || cat log
			cat other/bin/release/1.2.3-rc.1/SHA256SUMS`))
	})

	t.Run("failures change nothing", func(t *testing.T) {
		for _, tc := range []struct{ script, want string }{
			{"cmd/chord-plugin/package/require-version v1.2.3", `VERSION "v1.2.3" is malformed`},
			{"make release", "VERSION is not set"},
			{"make release VERSION=v1.2.3", `VERSION "v1.2.3" is malformed`},
			{"make release VERSION=1.2", "is malformed"},
			{"make release VERSION='1.2.3 beta'", "is malformed"},
			{"make release VERSION=../1.2.3", "is malformed"},
			{"GO_VERSION=go1.27.0 make release VERSION=1.2.3", "go1.27.0 may have known vulnerabilities. Install Go 1.27."},
			{"GO_VERSION=go1.99rc1 make release VERSION=1.2.3", "has not been checked"},
			{"make release VERSION=1.2.3", "backend/openbao/go.mod does not require v1.2.3"},
			{"BROKEN_COMMAND=get make release VERSION=1.2.3-rc.1", "cannot be installed from its tag"},
			{"BROKEN_OS=linux make release VERSION=1.2.3-rc.1", "building linux/amd64"},
			{"touch new.go; make release VERSION=1.2.3-rc.1", "?? new.go"},
			{"rm new.go; echo >>README.md; make release VERSION=1.2.3-rc.1", "uncommitted changes"},
			{"git -c user.name=test -c user.email=test@example.invalid commit -qam next; make release VERSION=1.2.3-rc.1", "has not passed all checks"},
		} {
			out, err := w.try(t, "cd checkout; "+tc.script)
			require.Error(t, err, tc.script)
			require.Contains(t, out, tc.want, tc.script)
		}
		require.Equal(t, "1.2.3-rc.1\n"+sums, w.run(t, "ls -A checkout/bin/release; cat "+release+"/SHA256SUMS"))
	})
}

// checkLinks checks that the relative links of all pages below dir lead to files, and returns their number.
func checkLinks(t *testing.T, dir string) (count int) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || filepath.Ext(path) != ".md" {
			return err
		}
		page, err := os.ReadFile(path)
		for _, m := range relativeLink.FindAllStringSubmatch(code.ReplaceAllString(string(page), ""), -1) {
			count++
			if _, err := os.Stat(filepath.Join(filepath.Dir(path), m[1])); err != nil {
				t.Errorf("%s: the link %s points to a missing file", path, m[1])
			}
		}
		return err
	}))
	return count
}
