package ringdir

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

func TestReleasedDirectories(t *testing.T) {
	for _, rel := range golden.Since("0.6.0") {
		for _, name := range []string{"plain", "bucket"} {
			t.Run(rel.Version+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { continueReleased(t, rel, name) })
			})
		}
	}
}

// continueReleased runs init in a directory of a release, on its first day and once its certificates have expired.
func continueReleased(t *testing.T, rel golden.Release, name string) {
	dir := t.TempDir()
	require.NoError(t, rel.UnpackInit(dir))
	dir = filepath.Join(dir, name)
	released := map[string]*bundle.Bundle{}
	for _, machine := range []string{"a", "b", "c"} {
		released[machine] = bundleOf(t, dir, machine)
	}
	<-time.After(time.Until(released["a"].Created) + time.Hour)

	want := Ring{Format: firstFormat, ID: released["a"].RingID, Name: name, Host: "vault", Machines: machines(t, "a=10.0.0.1 b=10.0.0.2 c=10.0.0.3")}
	if name == "bucket" {
		_, keys, err := readBackupKeys(filepath.Join(dir, BackupKeyFile))
		require.NoError(t, err)
		want.Bucket, want.Recipient = bucket, keys[0]
		want.Machines = machines(t, "a=10.0.0.1@zone-a b=10.0.0.2@zone-b c=10.0.0.3@zone-c")
		require.Equal(t, map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}, bundle.SettingsIn(released["a"].Files[bundle.BucketEnv]))
		if rel.IsSince("0.7.0") {
			want.Format, want.NAT, want.Retention = format, true, &Retention{Keep: 48, KeepDays: 7}
		}
	}
	ring, err := Read(dir)
	require.NoError(t, err)
	require.Equal(t, want, *ring)

	res := mustInit(t, dir, Request{})
	require.Empty(t, res.Warnings)
	require.Equal(t, want, *res.Ring)
	require.Equal(t, name == "bucket", res.BackupKeyFits)
	for machine, old := range released {
		require.Equal(t, machine, load(t, old).Name())
		current := bundleOf(t, dir, machine)
		requireSameMember(t, old, current)
		require.Equal(t, old.Files[bundle.Cert], current.Files[bundle.Cert])
		require.Equal(t, old.Files[bundle.Key], current.Files[bundle.Key])
	}

	<-time.After(certificateLife)
	mustInit(t, dir, Request{})
	for machine, old := range released {
		renewed := bundleOf(t, dir, machine)
		requireSameMember(t, old, renewed)
		require.NotEqual(t, old.Files[bundle.Cert], renewed.Files[bundle.Cert])
		require.Equal(t, machine, load(t, renewed).Name())
	}
}

// requireSameMember checks that a bundle has the ring, the CA, the credentials and all settings of an earlier one.
func requireSameMember(t *testing.T, old, current *bundle.Bundle) {
	t.Helper()
	require.Equal(t, old.RingID, current.RingID)
	require.Equal(t, old.Files[bundle.CA], current.Files[bundle.CA])
	for _, file := range []string{bundle.Config, bundle.BucketEnv} {
		require.Subset(t, bundle.SettingsIn(current.Files[file]), bundle.SettingsIn(old.Files[file]))
	}
}
