package install

import (
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
)

const (
	configPath = bundle.ConfigDir + "/" + bundle.Config
	certPath   = bundle.ConfigDir + "/" + bundle.Cert
)

// A system is a machine at 10.0.0.1 with systemd and Vault, in a temporary directory. `make guide-test` uses real ones.
type system struct {
	*Machine
	t *testing.T
	// accounts has its users and groups, which all stand for the test's own. ran has the commands that were run.
	accounts map[string]bool
	ran      []string
}

func newSystem(t *testing.T) *system {
	s := &system{t: t, accounts: map[string]bool{"vault": true}}
	lookup := func(id int) func(string) (int, error) {
		return func(name string) (int, error) {
			if !s.accounts[name] {
				return 0, errors.New("unknown account")
			}
			return id, nil
		}
	}
	hosts := map[string]string{"vault-1": "10.0.0.1", "vault-2": "10.0.0.2", "debian": "127.0.1.1"}
	s.Machine = &Machine{
		Root: t.TempDir(), Units: map[string][]byte{Service: []byte(packaged(t, Service))},
		UserID: lookup(os.Getuid()), GroupID: lookup(os.Getgid()),
		Run: func(_ context.Context, name string, args ...string) error {
			s.accounts[Account] = s.accounts[Account] || name == "systemd-sysusers"
			s.ran = append(s.ran, name+" "+strings.Join(args, " "))
			return nil
		},
		Addresses: func() ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("10.0.0.1")}, nil
		},
		Resolve: func(_ context.Context, host string) ([]netip.Addr, error) {
			ip, err := netip.ParseAddr(hosts[host])
			return []netip.Addr{ip}, err
		},
	}
	s.Executable = s.path("/home/user/chord-plugin")
	s.put("/home/user/chord-plugin", "binary")
	s.put("/run/systemd/system/unit", "")
	return s
}

func packaged(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join("../../../cmd/chord-plugin/package", name))
	require.NoError(t, err)
	return string(text)
}

func (s *system) withPackage() *system {
	s.put(packagedUnits[0], string(s.Units[Service]))
	s.put(configPath, packaged(s.t, bundle.Config))
	s.accounts[Account] = true
	return s
}

func (s *system) put(name, text string) {
	require.NoError(s.t, os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	require.NoError(s.t, os.WriteFile(s.path(name), []byte(text), 0o644))
}

func (s *system) files() map[string]string {
	files := map[string]string{}
	require.NoError(s.t, fs.WalkDir(os.DirFS(s.Root), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(s.path(name))
		files["/"+name] = string(text)
		return err
	}))
	return files
}

func (s *system) plan(b *bundle.Bundle, opts Options) *Plan {
	p, err := s.Plan(s.t.Context(), b, opts)
	require.NoError(s.t, err)
	return p
}

// install returns what has happened to each file that was not up to date.
func (s *system) install(b *bundle.Bundle, opts Options) map[string]State {
	s.t.Helper()
	p := s.plan(b, opts)
	require.NoError(s.t, p.Install(s.t.Context()))
	states := map[string]State{}
	for _, f := range p.Files {
		if f.State != Unchanged {
			states[f.Path] = f.State
		}
	}
	return states
}

func (s *system) refuses(b *bundle.Bundle, opts Options, want string) {
	s.t.Helper()
	before, ran := s.files(), len(s.ran)
	require.ErrorContains(s.t, s.plan(b, opts).Install(s.t.Context()), want)
	require.Equal(s.t, before, s.files())
	require.Len(s.t, s.ran, ran)
}

// bundleFrom runs init in a directory, and returns the first machine's bundle.
func bundleFrom(t *testing.T, dir string, req ringdir.Request) *bundle.Bundle {
	res, err := ringdir.Init(dir, req)
	require.NoError(t, err)
	f, err := os.Open(filepath.Join(dir, res.Bundles[0].BundleFile()))
	require.NoError(t, err)
	defer f.Close()
	b, err := bundle.Decode(f)
	require.NoError(t, err)
	return b
}

func at(address string) ringdir.Request {
	return ringdir.Request{Name: "prod", Host: "vault", Machines: []ringdir.Machine{{Address: address}}}
}

func TestWithPackage(t *testing.T) {
	s, dir := newSystem(t).withPackage(), t.TempDir()
	b := bundleFrom(t, dir, at("10.0.0.1"))
	require.Equal(t, map[string]State{
		configPath: Updated, certPath: Created,
		"/etc/chord-plugin/chord-ca.pem":                               Created,
		"/etc/chord-plugin/node-key.pem":                               Created,
		"/etc/systemd/system/chord-plugin.service.d/setup-server.conf": Created,
		"/etc/systemd/system/vault.service.d/chord-plugin.conf":        Created,
	}, s.install(b, Options{}))
	require.NoError(t, s.Start(t.Context(), false))
	require.Equal(t, []string{
		"systemctl daemon-reload", "systemctl enable chord-plugin.service", "systemctl reload-or-restart chord-plugin.service",
	}, s.ran)

	require.NoError(t, os.Chmod(s.path(configPath), 0o644))
	require.Empty(t, s.install(b, Options{}))
	for name, want := range map[string]fs.FileMode{bundle.ConfigDir: 0o750, configPath: 0o640, bundle.ConfigDir + "/" + bundle.Key: 0o640} {
		info, err := os.Stat(s.path(name))
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), name)
	}

	require.Equal(t, map[string]State{certPath: Updated, "/etc/chord-plugin/node-key.pem": Updated},
		s.install(bundleFrom(t, dir, ringdir.Request{Renew: true}), Options{}))
	s.refuses(b, Options{}, "older than the installed one")
}

func TestWithoutPackage(t *testing.T) {
	const unit = unitDir + "/" + Service
	s, b := newSystem(t), bundleFrom(t, t.TempDir(), at("vault-1"))
	s.install(b, Options{})
	require.Equal(t, []string{`systemd-sysusers --inline u _chord-plugin - "chord-plugin agent" /etc/chord-plugin`}, s.ran)
	require.Equal(t, "binary", s.files()[localBinary])
	require.Equal(t, strings.Replace(string(s.Units[Service]), "ExecStart=/usr/bin/", "ExecStart=/usr/local/bin/", 1), s.files()[unit])
	require.DirExists(t, s.path(bundle.BackupDir))
	require.Empty(t, s.install(b, Options{}))

	s.put(localBinary, "a later version")
	s.refuses(b, Options{}, "is another build")

	s.put(packagedUnits[1], string(s.Units[Service]))
	require.Equal(t, map[string]State{unit: Removed}, s.install(b, Options{}), "it would hide the package's unit")
}

func TestBundleOfAnotherMachineOrRing(t *testing.T) {
	s, dir := newSystem(t).withPackage(), t.TempDir()
	for address, want := range map[string]string{
		"10.0.0.2": "for the machine at 10.0.0.2, but this one has the addresses [10.0.0.1]",
		"vault-2":  "for the machine at vault-2 (10.0.0.2)",
		"vault-3":  "does not resolve here",
		"debian":   "resolves to 127.0.1.1 here",
	} {
		s.refuses(bundleFrom(t, t.TempDir(), at(address)), Options{}, want)
	}
	s.install(bundleFrom(t, dir, at("10.0.0.1")), Options{})

	all, other := Options{KeepEdits: true, KeepData: true}, at("10.0.0.1")
	s.refuses(bundleFrom(t, t.TempDir(), other), all, `another ring that is also named "prod"`)
	other.Name = "staging"
	s.refuses(bundleFrom(t, t.TempDir(), other), all, `the bundle is for the ring "staging"`)
	renamed := ringdir.Request{Drop: []string{"10.0.0.1"}, Machines: []ringdir.Machine{{Name: "a", Address: "10.0.0.1"}}}
	s.refuses(bundleFrom(t, dir, renamed), all, `this machine is the member "10.0.0.1"`)
}

func TestEditsSurvive(t *testing.T) {
	s, dir := newSystem(t).withPackage(), t.TempDir()
	b := bundleFrom(t, dir, at("10.0.0.1"))
	s.put(configPath, packaged(t, bundle.Config)+"name = \"mine\"\n")
	s.refuses(b, Options{KeepEdits: true}, configPath+" exists, and setup did not write it")

	s.withPackage().install(b, Options{})
	edited := s.files()[configPath] + "log_level = \"debug\"\n"
	s.put(configPath, edited)
	for range 2 {
		b = bundleFrom(t, dir, ringdir.Request{Renew: true})
		s.refuses(b, Options{}, configPath+" has been edited")
		require.Equal(t, Updated, s.install(b, Options{KeepEdits: true})[certPath])
		require.Equal(t, edited, s.files()[configPath])
	}
	require.NoError(t, os.Remove(s.path(configPath)))
	require.Equal(t, map[string]State{configPath: Created}, s.install(b, Options{}))
}

func TestKeptFileNamesTheSettingsThatItLeavesOut(t *testing.T) {
	s := newSystem(t).withPackage()
	s.put(configPath, "name   = \"a\"\ngossip_key = \"old\"\n# snapshot_dir = \"s3://b\"\nlog_level = \"debug\"\n")
	f := File{Path: configPath, State: Kept, content: []byte("name = \"a\"\ngossip_key = \"new\"\nsnapshot_dir = \"s3://b\"\nc2VjcmV0==\n")}
	require.Equal(t, []string{"gossip_key", "snapshot_dir"}, (&Plan{m: s.Machine}).LeftOut(f))
}

func TestUnfitMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newSystem(t).withPackage(), bundleFrom(t, t.TempDir(), at("10.0.0.1"))
		s.accounts["vault"] = false
		s.put(bundle.DataDir+"/FORMAT", "")
		s.refuses(b, Options{}, `has no group "vault"`)
		s.refuses(b, Options{}, "may belong to another ring")

		s.accounts["vault"] = true
		s.install(b, Options{KeepData: true})
		s.install(b, Options{})
		<-time.After(366 * 24 * time.Hour)
		s.refuses(b, Options{}, "certificate expired")
		require.NoError(t, os.RemoveAll(s.path("/run/systemd")))
		s.refuses(b, Options{}, "does not run systemd")
	})
}

// An interrupted run has written some of the files, but not the record.
func TestInterruptedRunIsCompleted(t *testing.T) {
	dir := t.TempDir()
	first, renewed := bundleFrom(t, dir, at("10.0.0.1")), bundleFrom(t, dir, ringdir.Request{Renew: true})
	for written := range len(newSystem(t).filesOf(first)) + 1 {
		s := newSystem(t)
		for _, b := range []*bundle.Bundle{first, renewed} {
			for _, f := range s.filesOf(b)[:written] {
				s.put(f.Path, string(f.content))
			}
			s.install(b, Options{})
			require.Equal(t, string(b.Files[bundle.Cert]), s.files()[certPath])
		}
	}
}

func TestShownFilesHaveNoSecrets(t *testing.T) {
	dir, req := t.TempDir(), at("10.0.0.1")
	req.Bucket = "s3://backups/prod"
	req.BucketEnv = []ringdir.Variable{{Name: "AWS_ACCESS_KEY_ID", Value: "id"}, {Name: "AWS_SECRET_ACCESS_KEY", Value: "hunter2=="}}
	b := bundleFrom(t, dir, req)
	var shown string
	for _, f := range newSystem(t).plan(b, Options{}).Files {
		shown += string(f.Shown())
	}
	require.Contains(t, shown, `"s3://backups/prod"`)
	require.Contains(t, shown, "EnvironmentFile=/etc/chord-plugin/bucket.env")
	require.NotContains(t, shown, "hunter2")
	require.NotContains(t, shown, "PRIVATE KEY")
	for _, name := range []string{ringdir.GossipKeyFile, ringdir.TokenFile} {
		secret, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Contains(t, string(b.Files[bundle.Config]), string(secret[:20]))
		require.NotContains(t, shown, string(secret[:20]))
	}
}

func TestOlderCopyOfTheDirectory(t *testing.T) {
	s, dir, older := newSystem(t), t.TempDir(), t.TempDir()
	req := at("10.0.0.1")
	req.Bucket = "s3://backups/prod"
	s.install(bundleFrom(t, dir, req), Options{})
	require.NoError(t, os.CopyFS(older, os.DirFS(dir)))
	rotated := bundleFrom(t, dir, ringdir.Request{RotateBackupKey: true})
	require.True(t, s.plan(rotated, Options{}).NeedsRestart(false))
	s.install(rotated, Options{})

	stale := bundleFrom(t, older, ringdir.Request{Renew: true})
	s.refuses(stale, Options{}, "has never seen this machine's snapshot_recipients")
	require.Equal(t, Updated, s.install(stale, Options{AllowRollback: true})[configPath])
}

func TestOnlyAnAgentWithoutARingRestartsForNewMachines(t *testing.T) {
	s, dir := newSystem(t), t.TempDir()
	s.install(bundleFrom(t, dir, at("10.0.0.1")), Options{})
	p := s.plan(bundleFrom(t, dir, ringdir.Request{Machines: []ringdir.Machine{{Address: "10.0.0.1"}, {Address: "10.0.0.2"}}}), Options{})
	require.False(t, p.NeedsRestart(false))
	require.True(t, p.NeedsRestart(true))
}

func TestAddressOfAnotherMachine(t *testing.T) {
	s, dir := newSystem(t), t.TempDir()
	s.install(bundleFrom(t, dir, at("10.0.0.1")), Options{})
	moved := ringdir.Request{Machines: []ringdir.Machine{{Name: "10.0.0.1", Address: "192.0.2.1"}}}
	s.refuses(bundleFrom(t, dir, moved), Options{}, "chord-plugin init 10.0.0.1=ADDRESS")
	s.install(bundleFrom(t, dir, ringdir.Request{NAT: new(true)}), Options{})
}
