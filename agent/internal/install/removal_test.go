package install

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
)

// An upgrade is a pair of bundles for one machine. The second one updates some files, and no longer needs others.
type upgrade struct{ from, to *bundle.Bundle }

func newUpgrade(t *testing.T) upgrade {
	dir, req := t.TempDir(), at("10.0.0.1")
	req.Bucket, req.BucketEnv = "s3://backups/prod", []ringdir.Variable{{Name: "AWS_REGION", Value: "x"}}
	u := upgrade{from: bundleFrom(t, dir, req), to: bundleFrom(t, dir, ringdir.Request{Renew: true})}
	delete(u.to.Files, bundle.BucketEnv)
	u.to.Host = ""
	return u
}

// start returns a machine with the first bundle, and with files that are none of setup's business.
func (u upgrade) start(t *testing.T) *system {
	s := newSystem(t)
	s.install(u.from, Options{})
	for _, dir := range []string{bundle.ConfigDir, bundle.DataDir, bundle.BackupDir, unitDir + "/" + Service + ".d", unitDir + "/vault.service.d"} {
		s.put(dir+"/theirs.conf", "theirs")
	}
	return s
}

// paths returns the files of the first bundle.
func (u upgrade) paths(t *testing.T) (paths []string) {
	for _, f := range newSystem(t).filesOf(u.from) {
		paths = append(paths, f.Path)
	}
	return paths
}

// result returns the files after an undisturbed upgrade.
func (u upgrade) result(t *testing.T) map[string]string {
	s := u.start(t)
	s.install(u.to, Options{})
	return s.files()
}

// obstruct puts a directory in the place of a file, so that not even root can read, replace or remove it.
func (s *system) obstruct(name string) (undo func()) {
	aside := s.t.TempDir() + "/file"
	require.NoError(s.t, os.Rename(s.path(name), aside))
	s.put(name+"/obstacle", "")
	return func() {
		require.FileExists(s.t, s.path(name+"/obstacle"))
		require.NoError(s.t, os.RemoveAll(s.path(name)))
		require.NoError(s.t, os.Rename(aside, s.path(name)))
	}
}

func TestOnlyFilesThatAreNoLongerNeededAreRemoved(t *testing.T) {
	u := newUpgrade(t)
	s := u.start(t)
	before := s.files()
	require.Equal(t, map[string]State{
		certPath: Updated, "/etc/chord-plugin/node-key.pem": Updated,
		"/etc/chord-plugin/bucket.env":                                 Removed,
		"/etc/systemd/system/chord-plugin.service.d/setup-bucket.conf": Removed,
		"/etc/systemd/system/chord-plugin.service.d/setup-server.conf": Removed,
		"/etc/systemd/system/vault.service.d/chord-plugin.conf":        Removed,
	}, s.install(u.to, Options{}))
	after := s.files()
	require.Len(t, after, len(before)-4)
	for name, text := range before {
		if text == "theirs" {
			require.Equal(t, text, after[name], name)
		}
	}

	// From now on, a file of that name is the operator's, even if it has the same content.
	const env = bundle.ConfigDir + "/" + bundle.BucketEnv
	s.put(env, before[env])
	require.Empty(t, s.install(u.to, Options{}))
	require.FileExists(t, s.path(env))
}

// TestEachEditSurvives covers files that the new bundle has unchanged, updates, and lacks.
func TestEachEditSurvives(t *testing.T) {
	u := newUpgrade(t)
	result := u.result(t)
	for _, name := range u.paths(t) {
		s := u.start(t)
		original := s.files()[name]
		for _, edited := range []string{original + "# mine\n", ""} {
			s.put(name, edited)
			s.refuses(u.to, Options{KeepData: true}, name+" has been edited")
			require.Equal(t, Kept, s.install(u.to, Options{KeepEdits: true})[name])
			require.Contains(t, s.files(), name)
			require.Equal(t, edited, s.files()[name], name)
		}
		s.put(name, original)
		s.install(u.to, Options{})
		require.Equal(t, result, s.files(), "%s is setup's again once the edit is undone", name)
	}
}

func TestEachForeignFileSurvives(t *testing.T) {
	u := newUpgrade(t)
	packagedConfig := packaged(t, bundle.Config)
	for _, name := range u.paths(t) {
		foreign := []string{"theirs", ""}
		if name != configPath {
			foreign = append(foreign, packagedConfig)
		}
		s := newSystem(t)
		for _, text := range foreign {
			s.put(name, text)
			s.refuses(u.from, Options{KeepEdits: true, KeepData: true}, name+" exists, and setup did not write it")
		}
	}

	s := newSystem(t)
	s.put(configPath, strings.ReplaceAll(packagedConfig, bundle.DataDir, "/srv/chord"))
	s.refuses(u.from, Options{}, "setup did not write it")

	s = u.start(t)
	s.put(configPath, packagedConfig)
	s.refuses(u.from, Options{}, "has been edited")
}

func TestEachFileMayBeDeletedByHand(t *testing.T) {
	u := newUpgrade(t)
	s := u.start(t)
	for _, name := range u.paths(t) {
		require.NoError(t, os.Remove(s.path(name)))
	}
	s.install(u.to, Options{})
	require.Equal(t, u.result(t), s.files())
}

func TestNoPlanWithoutReadingEachFile(t *testing.T) {
	u := newUpgrade(t)
	s := u.start(t)
	for _, name := range append(u.paths(t), recordPath, localBinary, "/home/user/chord-plugin") {
		undo := s.obstruct(name)
		p, err := s.Plan(t.Context(), u.to, Options{KeepEdits: true, KeepData: true})
		if err == nil {
			err = p.Refusal
		}
		require.ErrorContains(t, err, name+": is a directory")
		undo()
	}
}

// Without its record, a machine would accept the bundle of any ring.
func TestDamagedRecordIsNotReplaced(t *testing.T) {
	u := newUpgrade(t)
	s := u.start(t)
	whole := s.files()[recordPath]
	for _, damaged := range []string{"", "{}", whole[:len(whole)/2], strings.Replace(whole, `"sha256": {`, `"sha256": 1, "rest": {`, 1)} {
		s.put(recordPath, damaged)
		_, err := s.Plan(t.Context(), u.from, Options{KeepEdits: true, KeepData: true})
		require.ErrorContains(t, err, recordPath+" is damaged")
	}
}

// TestInstallWithEachFileFailing checks that a failed run reports its failure and keeps the record, by which the next
// run recognizes the files that it may replace or remove.
func TestInstallWithEachFileFailing(t *testing.T) {
	u := newUpgrade(t)
	result := u.result(t)
	for _, name := range append(u.paths(t), recordPath) {
		s := u.start(t)
		before, p := s.files(), s.plan(u.to, Options{})
		if slices.ContainsFunc(p.Files, func(f File) bool { return f.Path == name && f.State == Unchanged }) {
			continue
		}
		undo := s.obstruct(name)
		require.ErrorContains(t, p.Install(t.Context()), name)
		undo()
		require.Equal(t, before[recordPath], s.files()[recordPath], name)
		s.install(u.to, Options{})
		require.Equal(t, result, s.files(), name)
	}
}

func TestFailedPreparationReplacesNoFile(t *testing.T) {
	b, failure := newUpgrade(t).from, errors.New("injected failure")
	for name, spoil := range map[string]func(*system){
		"creating the account": func(s *system) { s.Run = func(context.Context, string, ...string) error { return failure } },
		"finding the user":     func(s *system) { s.UserID = func(string) (int, error) { return 0, failure } },
		"finding the group":    func(s *system) { s.GroupID = func(string) (int, error) { return 0, failure } },
		"creating a directory": func(s *system) { s.put("/var", "") },
		"reading the binary":   func(s *system) { s.obstruct("/home/user/chord-plugin") },
		"copying the binary":   func(s *system) { s.put("/usr/local", "") },
	} {
		s := newSystem(t)
		s.put(configPath, packaged(t, bundle.Config))
		p := s.plan(b, Options{})
		spoil(s)
		before := s.files()
		require.Error(t, p.Install(t.Context()), name)
		require.True(t, maps.Equal(before, s.files()), name)
	}
}

func TestExistingBackupDirectoryKeepsItsMode(t *testing.T) {
	s := newSystem(t)
	s.put(bundle.BackupDir+"/old.snap", "")
	require.NoError(t, os.Chmod(s.path(bundle.BackupDir), 0o755))
	s.install(newUpgrade(t).from, Options{})
	info, err := os.Stat(s.path(bundle.BackupDir))
	require.NoError(t, err)
	require.EqualValues(t, 0o755, info.Mode().Perm())
}
