//go:build stock

package stock

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// operator migrate moves a cluster from Raft to the socket, and from there to a new Raft directory.
func TestOperatorMigrate(t *testing.T) {
	r := startRing(t)
	socket := r.members()[0].socketDir

	before, dir := r.newRaftServer()
	before.initialize()
	before.write()
	before.stopAll()

	source, destination := raftBlock("storage_source", dir), storage.Block("storage_destination", socket)
	r.migrate(source, destination) // a rehearsal
	out, err := r.tryMigrate(source, destination)
	require.Error(t, err, out)
	r.awaitStatus(r.members()[0], `operator migrate was refused`)
	r.command("kv", "delete", "-recurse", "-yes", "")
	r.migrate(source, destination)
	during := r.newFleet(r.members(), "")
	during.takeOver(before)
	during.write()
	during.verify()
	during.stopAll()

	after, dir := r.newRaftServer()
	r.migrate(storage.Block("storage_source", socket), raftBlock("storage_destination", dir))
	r.command("import", "vault-raft", "-compare", dir)
	after.takeOver(during)
	after.write()
	after.verify()
}

// newRaftServer prepares a single server that stores its data in dir.
func (r *ring) newRaftServer() (f *fleet, dir string) {
	dir = r.TempDir()
	f = r.newFleet(make([]agent, 1), "")
	f.stanzas[0] = raftBlock("storage", dir)
	return f, dir
}

func raftBlock(kind, dir string) string {
	return fmt.Sprintf("%s \"raft\" {\n  path = %q\n  node_id = \"only\"\n  performance_multiplier = 1\n}", kind, dir)
}

func (f *fleet) stopAll() {
	for _, s := range append(f.vault.Others(f.active()), f.active()) {
		f.must(s.Stop(f.ctx))
	}
}

// takeOver starts the servers on data that has been copied from those of old, and unseals them with its keys.
func (f *fleet) takeOver(old *fleet) {
	f.vault.Keys, f.vault.Root, f.reports = old.vault.Keys, old.vault.Root, old.reports
	f.restart(f.vault.Servers...)
	f.verify()
}

func (r *ring) migrate(source, destination string) {
	r.Helper()
	out, err := r.tryMigrate(source, destination)
	require.NoError(r, err, out)
	require.Contains(r, out, "Success! All of the keys have been migrated.")
}

func (r *ring) tryMigrate(source, destination string) (string, error) {
	addr, err := process.FreeAddr() // A Raft destination records it as its only peer.
	r.must(err)
	config := filepath.Join(r.dir, "migrate.hcl")
	text := fmt.Appendf(nil, "%s\n%s\ncluster_addr = \"https://%s\"\n", source, destination, addr)
	r.must(os.WriteFile(config, text, 0o600))
	return r.run(serverBinary, "operator", "migrate", "-config", config)
}

// A cluster moves from Consul's API to the socket and back, one server at a time, on the same keys. The active server
// goes last, so in each direction standbys of one kind wait for, forward to and succeed a server of the other.
func TestSwitchFromConsul(t *testing.T) {
	if product == "OpenBao" {
		t.Skip("OpenBao has no consul storage")
	}
	r := startRing(t, "-postgres-prefix", "vault/")
	consul := func(a agent) string {
		return fmt.Sprintf("storage \"consul\" {\n  address = %q\n  path = \"vault/\"\n}", a.httpAddr)
	}
	f := r.newFleet(r.members(), socketring.NoCache) // Consul's API needs that.
	for i, a := range f.agents {
		f.stanzas[i] = consul(a)
	}
	f.initialize()

	f.switchTo(func(a agent) string { return socketring.Stanza(r.server, a.socketDir) })
	f.awaitNamed(f.active())
	f.switchTo(consul)
	f.awaitStatus(f.agents[0], `(?m)^active server +one that uses the plugin or Consul's API for vault/$`)
	require.Equal(t, 3, f.terms())
}

// Vault moves from the stanza of 0.6.0 to the documented one and back, one server at a time. status advises the change.
func TestChangeOfStanza(t *testing.T) {
	if product == "OpenBao" {
		t.Skip("OpenBao has only one storage for the socket")
	}
	const advice = `Change the storage type to`
	r := startRing(t)
	f := r.newFleet(r.members(), "")
	f.useOldStanza()
	f.initialize()
	for _, a := range f.agents {
		f.awaitStatus(a, advice)
	}

	f.switchTo(func(a agent) string { return socketring.Stanza(r.server, a.socketDir) })
	f.awaitNamed(f.active())
	for _, a := range f.agents {
		require.NotContains(t, f.status(a), advice)
	}
	f.switchTo(oldStanza)
	require.Equal(t, 3, f.terms())
}

// switchTo restarts one server after the other with a new stanza.
func (f *fleet) switchTo(stanza func(agent) string) {
	active := f.active()
	for _, s := range append(f.vault.Others(active), active) {
		f.underLoad(func(*vaultfleet.Load) {
			f.must(s.Stop(f.ctx))
			f.active(s)
			f.stanzas[f.index(s)] = stanza(f.agents[f.index(s)])
			f.restart(s)
		})
		f.verify()
	}
}
