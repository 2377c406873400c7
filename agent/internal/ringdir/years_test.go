package ringdir

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

const bucket = "s3://backups/prod"

func keyPair(secret string) []Variable {
	return []Variable{{"AWS_ACCESS_KEY_ID", "id"}, {"AWS_SECRET_ACCESS_KEY", secret}}
}

// withBucket returns a directory with a ring that has a backup key and credentials.
func withBucket(t *testing.T) string {
	dir := threeMachines(t)
	require.True(t, mustInit(t, dir, Request{Bucket: bucket, BucketEnv: keyPair("first")}).BackupKeyFits)
	return dir
}

func put(t *testing.T, dir, name, text string) {
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), private))
}

func refuses(t *testing.T, dir string, req Request, want string) {
	t.Helper()
	before := contents(t, dir)
	_, err := Init(dir, req)
	require.ErrorContains(t, err, want)
	require.Equal(t, before, contents(t, dir))
}

func TestBackupKeyIsCompared(t *testing.T) {
	dir := withBucket(t)
	require.NoError(t, os.Remove(filepath.Join(dir, BackupKeyFile)))
	res := mustInit(t, dir, Request{Renew: true})
	require.False(t, res.BackupKeyFits)
	requireWarning(t, res, "backup.key is not here")

	other, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	put(t, dir, BackupKeyFile, other.String())
	refuses(t, dir, Request{Renew: true}, "does not decrypt")
	require.Equal(t, other.Recipient().String(), mustInit(t, dir, Request{RotateBackupKey: true}).Ring.Recipient)

	next := mustInit(t, dir, Request{RotateBackupKey: true}).Ring.Recipient
	_, keys, err := readBackupKeys(filepath.Join(dir, BackupKeyFile))
	require.NoError(t, err)
	require.Equal(t, []string{next, other.Recipient().String()}, keys, "the earlier snapshots need the earlier key")
	require.Contains(t, string(bundleOf(t, dir, "10.0.0.1").Files[bundle.Config]), `"`+next+`"`)

	put(t, dir, BackupKeyFile, other.String())
	refuses(t, dir, Request{RotateBackupKey: true}, "snapshot_recipients")
}

func TestNoFileGoesBack(t *testing.T) {
	dir := withBucket(t)
	old := contents(t, dir)
	put(t, dir, CAFile, old[CAFile]+"# changed\n")
	put(t, dir, GossipKeyFile, contents(t, threeMachines(t))[GossipKeyFile])
	mustInit(t, dir, Request{BucketEnv: keyPair("second"), RotateBackupKey: true})
	current := contents(t, dir)
	for _, name := range []string{CAFile, GossipKeyFile, BucketEnvFile, RingFile} {
		put(t, dir, name, old[name])
		refuses(t, dir, Request{Renew: true}, name)
		put(t, dir, name, current[name])
	}

	require.NoError(t, os.Remove(filepath.Join(dir, BucketEnvFile)))
	refuses(t, dir, Request{Renew: true}, BucketEnvFile)
	require.NoError(t, os.Remove(filepath.Join(dir, HistoryFile)))
	refuses(t, dir, Request{Renew: true}, BucketEnvFile)
	mustInit(t, dir, Request{AllowRollback: true})
	require.NotContains(t, bundleOf(t, dir, "10.0.0.1").Files, bundle.BucketEnv)
	mustInit(t, dir, Request{})
}

func TestVariablesThatCannotWork(t *testing.T) {
	dir := withBucket(t)
	for want, env := range map[string][]Variable{
		"AWS_SECRET_ACCESS_KEY": {{"AWS_ACCESS_KEY_ID", "id"}},
		"AWS_ENDPOINT_URL":      {{"AWS_ENDPOINT_URL", "store.example.com"}},
		"no PEM certificate":    {{"AWS_CA_BUNDLE", filepath.Join(dir, TokenFile)}},
	} {
		refuses(t, dir, Request{BucketEnv: env}, want)
	}
	requireWarning(t, mustInit(t, dir, Request{BucketEnv: append(keyPair("a"), Variable{"AWS_ENDPOINT", "https://store"})}), "AWS_ENDPOINT")
}

func TestBucketsCATravels(t *testing.T) {
	dir, other := withBucket(t), threeMachines(t)
	mustInit(t, dir, Request{BucketEnv: append(keyPair("a"), Variable{"AWS_CA_BUNDLE", filepath.Join(other, CAFile)})})
	ca := contents(t, other)[CAFile]
	require.NoError(t, os.RemoveAll(other))
	require.Empty(t, mustInit(t, dir, Request{Renew: true}).Warnings)
	b := bundleOf(t, dir, "10.0.0.1")
	require.Equal(t, ca, string(b.Files[bundle.BucketCA]))
	require.Contains(t, string(b.Files[bundle.BucketEnv]), "AWS_CA_BUNDLE="+bundle.ConfigDir+"/"+bundle.BucketCA)
}

func TestShellReadsTheSameSecret(t *testing.T) {
	dir := withBucket(t)
	for _, secret := range []string{"a&b;c|d(e>f`g`", "it's", "~a b#c", "$HOME\\n"} {
		mustInit(t, dir, Request{BucketEnv: keyPair(secret)})
		out, err := exec.Command("sh", "-c", `. "$0"; printf %s "$AWS_SECRET_ACCESS_KEY"`, filepath.Join(dir, BucketEnvFile)).Output()
		require.NoError(t, err)
		require.Equal(t, secret, string(out))
	}
}

func TestNewAddressKeepsTheName(t *testing.T) {
	dir := threeMachines(t)
	res := mustInit(t, dir, Request{Machines: machines(t, "10.0.0.3=10.0.1.3")})
	require.Equal(t, []Machine{{Name: "10.0.0.3", Address: "10.0.1.3"}}, res.Moved)
	b, cert := readBundle(filepath.Join(dir, "10.0.0.3.bundle"))
	require.NoError(t, cert.VerifyHostname("10.0.1.3"))
	require.Equal(t, "10.0.0.3", load(t, b).Name())

	requireWarning(t, mustInit(t, dir, Request{Machines: machines(t, "10.0.0.1 10.0.0.2 10.0.0.4")}), "init -drop 10.0.0.3")
}

func TestNAT(t *testing.T) {
	dir := threeMachines(t)
	mustInit(t, dir, Request{NAT: new(true)})
	mustInit(t, dir, Request{Renew: true})
	b := bundleOf(t, dir, "10.0.0.1")
	load(t, b)
	require.True(t, b.NAT)
	require.Regexp(t, `mesh_advertise += "10.0.0.1:7947"`, string(b.Files[bundle.Config]))
	require.NotRegexp(t, `_addr += "10.0.0.1`, string(b.Files[bundle.Config]))
}

// archiveOf returns an archive of what setup makes of a bundle.
func archiveOf(t *testing.T, b *bundle.Bundle) *bytes.Buffer {
	files := maps.Clone(b.Files)
	var err error
	files[bundle.Record], err = json.Marshal(b.Manifest)
	require.NoError(t, err)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, content := range files {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: "./" + name, Size: int64(len(content))}))
		_, err := w.Write(content)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return &archive
}

func TestLostDirectoryIsRebuilt(t *testing.T) {
	old := bundleOf(t, withBucket(t), "10.0.0.2")
	installed, err := ReadInstalled(archiveOf(t, old))
	require.NoError(t, err)
	dir := t.TempDir()
	refuses(t, dir, Request{Recover: installed}, "list all machines")
	res := mustInit(t, dir, Request{Recover: installed, Machines: machines(t, "10.0.0.1 10.0.0.2 10.0.0.3")})
	requireWarning(t, res, "-rotate-backup-key")
	b := bundleOf(t, dir, "10.0.0.2")
	load(t, b)
	require.Equal(t, old.RingID, b.RingID)
	require.Equal(t, string(old.Files[bundle.Config]), string(b.Files[bundle.Config]))
	require.Equal(t, old.Files[bundle.BucketEnv], b.Files[bundle.BucketEnv])
	require.Contains(t, string(b.Files[bundle.CA]), string(old.Files[bundle.CA]))
	require.Empty(t, b.History.Unseen(bundle.DigestsOf(b.RingID, b.Files), bundle.DigestsOf(b.RingID, old.Files), old.History))

	mustInit(t, dir, Request{RotateBackupKey: true})
	both := contents(t, dir)[CAFile]
	put(t, dir, CAFile, both[:strings.Index(both, "# The former CA begins")])
	mustInit(t, dir, Request{})
	load(t, bundleOf(t, dir, "10.0.0.2"))

	refuses(t, dir, Request{Recover: installed}, "already has a ring")
	_, err = ReadInstalled(strings.NewReader(""))
	require.ErrorContains(t, err, "sudo tar")
}

func TestAlertsAreTheSuppliedOnes(t *testing.T) {
	supplied, err := os.ReadFile("../../../examples/monitoring/alerts.yml")
	require.NoError(t, err)
	require.Equal(t, string(supplied), string(alerts), "run go generate")
	files := contents(t, threeMachines(t))
	require.Contains(t, files[AlertsFile], string(supplied))
	require.Regexp(t, `(?s)- chord-alerts.yml\n.*job_name: "chord-vault-\w+"`, files[PrometheusFile])
}
