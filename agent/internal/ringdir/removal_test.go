package ringdir

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

// obstruct puts a directory in the place of a file, so that not even root can read, replace or remove it.
func obstruct(t *testing.T, path string) (undo func()) {
	aside := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.Rename(path, aside))
	require.NoError(t, os.MkdirAll(filepath.Join(path, "obstacle"), 0o700))
	return func() {
		require.DirExists(t, filepath.Join(path, "obstacle"))
		require.NoError(t, os.RemoveAll(path))
		require.NoError(t, os.Rename(aside, path))
	}
}

// TestInitWithEachFileFailing replaces a machine by one of the same name. No failure may cost a secret, or let the new
// machine inherit the old one's key, and the next run must complete the work.
func TestInitWithEachFileFailing(t *testing.T) {
	secrets := []string{CAFile, CAKeyFile, GossipKeyFile, TokenFile, BucketEnvFile}
	inputs := append([]string{RingFile}, secrets...)
	for _, name := range append(inputs, "a.bundle", "b.bundle", CallersFile) {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			mustInit(t, dir, Request{Bucket: "s3://backups", BucketEnv: []Variable{{"AWS_REGION", "x"}}, Machines: machines(t, "a=10.0.0.1 b=10.0.0.2")})
			before, a, b := contents(t, dir), bundleOf(t, dir, "a"), bundleOf(t, dir, "b")
			req := Request{Drop: []string{"10.0.0.2"}, Machines: machines(t, "b=10.0.0.3")}
			undo := obstruct(t, filepath.Join(dir, name))
			_, err := Init(dir, req)
			require.ErrorContains(t, err, name)
			undo()
			if name == "b.bundle" || slices.Contains(inputs, name) {
				require.Equal(t, before, contents(t, dir))
			}

			mustInit(t, dir, req)
			after := contents(t, dir)
			for _, secret := range append(secrets, BackupKeyFile) {
				require.Equal(t, before[secret], after[secret], secret)
			}
			require.Equal(t, a.Files[bundle.Key], bundleOf(t, dir, "a").Files[bundle.Key])
			require.NotEqual(t, b.Files[bundle.Key], bundleOf(t, dir, "b").Files[bundle.Key])
		})
	}
}

func TestDroppedBundleMayBeGoneAlready(t *testing.T) {
	dir := threeMachines(t)
	require.NoError(t, os.Remove(filepath.Join(dir, "10.0.0.3.bundle")))
	require.Len(t, mustInit(t, dir, Request{Drop: []string{"10.0.0.3"}}).Bundles, 2)
}

func TestNewRingReplacesNoStraySecret(t *testing.T) {
	for _, name := range []string{CAFile, CAKeyFile, CallersFile, GossipKeyFile, TokenFile} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("theirs"), private))
		_, err := Init(dir, Request{Machines: machines(t, "10.0.0.1")})
		require.ErrorContains(t, err, "may belong to another ring")
		require.Equal(t, map[string]string{name: "theirs"}, contents(t, dir))
	}
}

// The file may be the only key to some snapshots.
func TestUnusableBackupKeyIsNotReplaced(t *testing.T) {
	dir := threeMachines(t)
	for _, text := range []string{"", "AGE-PLUGIN-YUBIKEY-1", strings.Repeat("x", maxTextFile+1)} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, BackupKeyFile), []byte(text), private))
		before := contents(t, dir)
		_, err := Init(dir, Request{Bucket: "s3://backups", Drop: []string{"10.0.0.3"}})
		require.ErrorContains(t, err, BackupKeyFile)
		require.True(t, maps.Equal(before, contents(t, dir)))
	}
}

func TestUnreadablePrometheusFileStays(t *testing.T) {
	dir := threeMachines(t)
	defer obstruct(t, filepath.Join(dir, PrometheusFile))()
	requireWarning(t, mustInit(t, dir, Request{}), "prometheus.yml is not from init")
}

func TestDefaultReplacesOnlyALinkToNoRing(t *testing.T) {
	first, second, link := threeMachines(t), threeMachines(t), filepath.Join(t.TempDir(), "ring")
	requireDefault := func(dir, want string) {
		t.Helper()
		isDefault, err := MakeDefault(link, dir)
		require.NoError(t, err)
		require.Equal(t, dir == want, isDefault)
		target, err := os.Readlink(link)
		require.NoError(t, err)
		require.Equal(t, want, target)
	}
	requireDefault(first, first)
	requireDefault(second, first)
	require.NoError(t, os.RemoveAll(first))
	requireDefault(second, second)

	require.NoError(t, os.Remove(link))
	require.NoError(t, os.WriteFile(link, []byte("theirs"), private))
	_, err := MakeDefault(link, second)
	require.ErrorIs(t, err, os.ErrExist)
	require.Equal(t, map[string]string{"ring": "theirs"}, contents(t, filepath.Dir(link)))
}
