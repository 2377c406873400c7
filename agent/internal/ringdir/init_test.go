package ringdir

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

func machines(t *testing.T, line string) (all []Machine) {
	for text := range strings.FieldsSeq(line) {
		m, err := ParseMachine(text)
		require.NoError(t, err)
		all = append(all, m)
	}
	return all
}

func mustInit(t *testing.T, dir string, req Request) *Result {
	t.Helper()
	res, err := Init(dir, req)
	require.NoError(t, err)
	return res
}

func requireWarning(t *testing.T, res *Result, want string) {
	t.Helper()
	require.Contains(t, strings.Join(res.Warnings, "\n"), want)
}

// threeMachines returns a directory with the ring of the guide.
func threeMachines(t *testing.T) string {
	dir := t.TempDir()
	mustInit(t, dir, Request{Host: "vault", Machines: machines(t, "10.0.0.1 10.0.0.2 10.0.0.3")})
	return dir
}

// contents returns all files below a directory.
func contents(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(text)
		return err
	}))
	return files
}

func bundleOf(t *testing.T, dir, machine string) *bundle.Bundle {
	b, _ := readBundle(filepath.Join(dir, machine+".bundle"))
	require.NotNil(t, b)
	return b
}

// load reads a bundle's configuration as its agent would.
func load(t *testing.T, b *bundle.Bundle) *agent.Config {
	dir := t.TempDir()
	for name, text := range b.Files {
		text = bytes.ReplaceAll(text, []byte(bundle.ConfigDir), []byte(dir))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	top := agent.Layer{Values: map[string]string{"config": filepath.Join(dir, bundle.Config)}, Label: agent.Variable}
	c, err := agent.Load(top, nil, agent.Standalone)
	require.NoError(t, err)
	return c
}

func TestAgentAcceptsItsBundle(t *testing.T) {
	for name, req := range map[string]Request{
		"10.0.0.1":   {Host: "vault", Machines: machines(t, "10.0.0.1 10.0.0.2 10.0.0.3")},
		"ip-fd00--1": {Machines: machines(t, "[FD00::1]")},
		"a":          {Host: "openbao", Name: `"${prod}"`, Bucket: "s3://backups/%{a}/ü", Machines: machines(t, "a=10.0.0.1@x b=10.0.0.2@y")},
	} {
		dir := t.TempDir()
		mustInit(t, dir, req)
		c := load(t, bundleOf(t, dir, name))
		require.Equal(t, name, c.Name())
		require.Empty(t, c.Unprotected())
	}
}

func TestSecretsStayWhereTheyBelong(t *testing.T) {
	dir := t.TempDir()
	env := []Variable{{"AWS_REGION", "eu-west-1"}}
	res := mustInit(t, dir, Request{Bucket: "s3://backups/prod", BucketEnv: env, Machines: machines(t, "a=10.0.0.1 b=10.0.0.2")})
	files, a := contents(t, dir), bundleOf(t, dir, "a")
	require.Contains(t, string(a.Files[bundle.Config]), res.Ring.Recipient)
	require.Contains(t, files[BackupKeyFile], "# public key: "+res.Ring.Recipient+"\nAGE-SECRET-KEY-")
	require.Equal(t, "AWS_REGION=eu-west-1\n", string(a.Files[bundle.BucketEnv]))
	require.NotEqual(t, a.Files[bundle.Key], bundleOf(t, dir, "b").Files[bundle.Key])
	for _, text := range a.Files {
		require.NotContains(t, string(text), strings.Split(files[CAKeyFile], "\n")[2])
		require.NotContains(t, string(text), "AGE-SECRET-KEY-")
	}
	for _, name := range []string{CAKeyFile, BackupKeyFile, GossipKeyFile, TokenFile, BucketEnvFile, "a.bundle"} {
		info, err := os.Stat(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Equal(t, private, info.Mode(), name)
	}

	require.NoError(t, os.Remove(filepath.Join(dir, BackupKeyFile)))
	require.Equal(t, res.Ring.Recipient, mustInit(t, dir, Request{}).Ring.Recipient, "the key may be kept elsewhere")
}

func TestRepeatedCommandChangesNothing(t *testing.T) {
	dir := t.TempDir()
	for _, req := range []Request{
		{Host: "vault", Name: "prod", Machines: machines(t, "a=10.0.0.1 b=10.0.0.2 c=10.0.0.3")},
		{Machines: machines(t, "10.0.0.1 10.0.0.4")},
		{Drop: []string{"c"}, Machines: machines(t, "10.0.0.5")},
		{Bucket: "s3://backups/prod"},
	} {
		require.True(t, mustInit(t, dir, req).Bundles[0].Written)
		before := contents(t, dir)
		require.False(t, mustInit(t, dir, req).Bundles[0].Written)
		require.Equal(t, before, contents(t, dir))
	}
}

func TestReplaceMachine(t *testing.T) {
	dir := threeMachines(t)
	first := bundleOf(t, dir, "10.0.0.1")
	res := mustInit(t, dir, Request{Drop: []string{"10.0.0.3"}, Machines: machines(t, "10.0.0.4")})
	require.Equal(t, []Machine{{Name: "10.0.0.4", Address: "10.0.0.4"}}, res.Added)

	files := contents(t, dir)
	require.NotContains(t, files, "10.0.0.3.bundle")
	require.Contains(t, files[PrometheusFile], `["10.0.0.1:9500", "10.0.0.2:9500", "10.0.0.4:9500"]`)
	require.Equal(t, first.Files[bundle.Key], bundleOf(t, dir, "10.0.0.1").Files[bundle.Key])
	added := bundleOf(t, dir, "10.0.0.4")
	require.Equal(t, first.RingID, added.RingID)
	require.Equal(t, first.Files[bundle.CA], added.Files[bundle.CA])
	require.Contains(t, string(added.Files[bundle.Config]), `["10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.4:7946"]`)

	mustInit(t, dir, Request{Machines: machines(t, "10.0.0.1 10.0.0.5 10.0.0.6 10.0.0.7")})
	require.Regexp(t, `expect += 6\n`, string(bundleOf(t, dir, "10.0.0.7").Files[bundle.Config]), "the new ones cannot bootstrap")
}

func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := threeMachines(t)
		renews := func(req Request) bool {
			before := bundleOf(t, dir, "10.0.0.1")
			mustInit(t, dir, req)
			after := bundleOf(t, dir, "10.0.0.1")
			require.Equal(t, before.Files[bundle.Config], after.Files[bundle.Config])
			load(t, after)
			return !bytes.Equal(before.Files[bundle.Cert], after.Files[bundle.Cert])
		}
		require.True(t, renews(Request{Renew: true}))
		<-time.After(certificateLife - renewalPeriod - time.Hour)
		require.False(t, renews(Request{}))
		<-time.After(2 * time.Hour)
		require.True(t, renews(Request{}))

		s, err := readSecrets(dir)
		require.NoError(t, err)
		_, cert := readBundle(filepath.Join(dir, "10.0.0.1.bundle"))
		revoked, _, err := agent.Revoke(s.caFile(dir), s.authority, cert)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, CAFile), revoked, public))
		require.True(t, renews(Request{}))
		require.Equal(t, revoked, bundleOf(t, dir, "10.0.0.2").Files[bundle.CA])

		issued, err := filepath.Glob(filepath.Join(dir, IssuedDir, "10.0.0.1", "*.pem"))
		require.NoError(t, err)
		require.Len(t, issued, 4, "each can be revoked")
	})
}

func TestRefusedRequestChangesNothing(t *testing.T) {
	dir := threeMachines(t)
	before := contents(t, dir)
	for want, req := range map[string]Request{
		"belongs to the ring":          {Name: "staging"},
		"has none of these machines":   {Host: "vault", Machines: machines(t, "10.1.0.1 10.1.0.2 10.1.0.3")},
		"add -drop 10.0.0.1":           {Machines: machines(t, "a=10.0.0.1")},
		"List each machine once":       {Machines: machines(t, "10.0.0.4 10.0.0.4")},
		"same name or address":         {Machines: machines(t, "d=10.0.0.4 D=10.0.0.5")},
		"has a zone":                   {Machines: machines(t, "10.0.0.4@a")},
		"differ only in case":          {Machines: machines(t, "10.0.0.1@a 10.0.0.2@A 10.0.0.3@b")},
		`has no machine "10.0.0.9"`:    {Drop: []string{"10.0.0.9"}},
		"needs 1 to 64 machines":       {Drop: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}},
		"expected vault or openbao":    {Host: "consul"},
		"expected s3://BUCKET/PATH":    {Bucket: "backups"},
		"takes no server, credentials": {Bucket: "s3://id:hunter2@backups/prod"},
		"needs -bucket":                {BucketEnv: []Variable{{"AWS_REGION", "x"}}},
	} {
		_, err := Init(dir, req)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
		require.Equal(t, before, contents(t, dir), want)
	}
}

func TestNoSecretIsReplaced(t *testing.T) {
	for _, name := range []string{RingFile, CAKeyFile, GossipKeyFile, TokenFile} {
		for _, damage := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, 20) }} {
			dir := threeMachines(t)
			require.NoError(t, damage(filepath.Join(dir, name)))
			before := contents(t, dir)
			_, err := Init(dir, Request{Machines: machines(t, "10.0.0.1")})
			require.ErrorContains(t, err, name)
			require.Equal(t, before, contents(t, dir))
		}
	}
}

func TestOwnPrometheusFileStays(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, PrometheusFile), []byte("mine"), public))
	requireWarning(t, mustInit(t, dir, Request{Machines: machines(t, "10.0.0.1")}), "prometheus.yml is not from init")
	require.Equal(t, "mine", contents(t, dir)[PrometheusFile])
}

func TestParseMachine(t *testing.T) {
	for text, want := range map[string]Machine{
		"10.0.0.1\r":              {Address: "10.0.0.1"},
		"a=Vault-1.example.com.":  {Name: "a", Address: "vault-1.example.com"},
		"a=[fd00:0::1]@eu-west-1": {Name: "a", Address: "fd00::1", Zone: "eu-west-1"},
	} {
		got, err := ParseMachine(text)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for text, want := range map[string]string{
		"10.0.0.1:8200":     "without a scheme or a port",
		"https://10.0.0.1":  "without a scheme or a port",
		"10.0.0.1,10.0.0.2": "without commas",
		"10.0.0.256":        "neither an IP address nor a host name",
		"10.0.0.0/24":       "neither an IP address nor a host name",
		"root@10.0.0.1":     "is the zone",
		"":                  "neither an IP address nor a host name",
		"0.0.0.0":           "at which the other machines reach this one",
		"../a=10.0.0.1":     "a name has up to 64",
		"=10.0.0.1":         "expected ADDRESS",
		"10.0.0.1@":         "expected ADDRESS",
		"10.0.0.1@eu west":  "zone: invalid value",
	} {
		_, err := ParseMachine(text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestReadBucketEnv(t *testing.T) {
	read := func(text string) ([]byte, error) {
		path := filepath.Join(t.TempDir(), "env")
		require.NoError(t, os.WriteFile(path, []byte(text), private))
		all, err := ReadBucketEnv(path)
		return variables(all).encode(), err
	}
	env, err := read("\ufeff# keys\r\nexport AWS_ACCESS_KEY_ID=\"id\"\r\n\r\nAWS_SECRET_ACCESS_KEY='a$b'\r\nhttps_proxy=http://p:1")
	require.NoError(t, err)
	require.Equal(t, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY='a$b'\nhttps_proxy=http://p:1\n", string(env))
	for _, text := range []string{"", "[default]\n", "aws_secret_access_key = hunter2", "AWS_A=hunter2 AWS_B=b", "AWS_A=$hunter2", "CHORD_INSECURE=true"} {
		_, err := read(text)
		require.ErrorContains(t, err, "expected", text)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestRetention(t *testing.T) {
	const bucket = "s3://backups/prod"
	config := func(dir string) string { return string(bundleOf(t, dir, "10.0.0.1").Files[bundle.Config]) }
	dir := threeMachines(t)
	require.NotContains(t, config(dir), "snapshot_keep")

	res := mustInit(t, dir, Request{Bucket: bucket})
	require.Equal(t, &Retention{Keep: 96, KeepDays: 31}, res.Ring.Retention)
	mustInit(t, dir, Request{KeepDays: new(0)})
	mustInit(t, dir, Request{Bucket: bucket + "2", Renew: true})
	require.Regexp(t, `snapshot_keep += 96\nsnapshot_keep_days += 0\n`, config(dir))
	load(t, bundleOf(t, dir, "10.0.0.1"))
	_, err := Init(dir, Request{Keep: new(0)})
	require.ErrorContains(t, err, "snapshot_keep")

	// The agents of a ring from 0.6.0 may not know snapshot_keep_days yet, and its other operators may still use that version.
	res.Ring.Format, res.Ring.Retention = firstFormat, nil
	require.NoError(t, res.Ring.write(dir))
	require.NoError(t, saveHistory(dir, bundle.History{}))
	require.Equal(t, firstFormat, mustInit(t, dir, Request{Renew: true}).Ring.Format)
	require.NotContains(t, config(dir), "snapshot_keep")
	res = mustInit(t, dir, Request{Keep: new(200)})
	require.Equal(t, &Retention{Keep: 200, KeepDays: 31}, res.Ring.Retention)
	require.Equal(t, format, res.Ring.Format)
}

func TestEditedRingFile(t *testing.T) {
	dir := threeMachines(t)
	text := contents(t, dir)[RingFile]
	for edited, want := range map[string]string{
		strings.Replace(text, `"for"`, `"fro"`, 1):                          `unknown field "fro"`,
		strings.Replace(text, `"format": 1`, `"format": 3, "new": true`, 1): "a later version",
		strings.Replace(text, `"name": "`, `"name": "../`, 1):               "a name has up to 64",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, RingFile), []byte(edited), public))
		_, err := Read(dir)
		require.ErrorContains(t, err, want)
	}
}

func TestOwnBackupKey(t *testing.T) {
	dir := t.TempDir()
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, BackupKeyFile), []byte(key.String()), private))
	res := mustInit(t, dir, Request{Bucket: "s3://backups", Machines: machines(t, "a=10.0.0.1")})
	require.Equal(t, key.Recipient().String(), res.Ring.Recipient)
	load(t, bundleOf(t, dir, "a"))
}

func TestMembersDialTheNameInTheCertificate(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, Request{Machines: machines(t, "a=vault-1.example.com b=10.0.0.2")})
	b, cert := readBundle(filepath.Join(dir, "a.bundle"))
	require.Regexp(t, `mesh_advertise += "vault-1.example.com:7947"`, string(b.Files[bundle.Config]))
	require.NoError(t, cert.VerifyHostname("vault-1.example.com"))
}
