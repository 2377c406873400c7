//go:build stock

package stock

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// startClients starts three client nodes.
func (r *ring) startClients(args ...string) (agents []agent, processes []*process.Process) {
	for i := range 3 {
		a, p := r.startClient(fmt.Sprint("client-", i), args...)
		agents, processes = append(agents, a), append(processes, p)
	}
	return agents, processes
}

// Servers on client nodes fail over as those on members do, and ignore the restart of a member.
func TestClientNodes(t *testing.T) {
	r := startRing(t)
	agents, processes := r.startClients()
	f := r.startFleet(agents)
	f.underLoad(func(l *vaultfleet.Load) {
		first := f.active()
		f.must(r.Members[0].Stop())
		f.must(l.WaitAcknowledged(f.ctx, writesPerStep))
		f.must(r.Members[0].Restart(f.ctx))
		require.Equal(t, 1, f.terms())

		second, _ := f.killActive(first)
		f.restart(first)
		f.awaitNamed(second)
		f.awaitStatus(r.members()[0], fmt.Sprintf(`(?m)^active server +%s at %s$`, product, agents[f.index(second)].name))

		f.must(l.WaitAcknowledged(f.ctx, writesPerStep))
		f.must(processes[f.index(second)].Stop(patience))
		third := f.active(second)
		f.agents[f.index(second)], _ = r.startClient(agents[f.index(second)].name)
		f.awaitNamed(third)
	})
	f.verify()
	require.Equal(t, 3, f.terms())
}

// Clusters with a prefix each have their own keyring, secrets and lock.
func TestTwoClusters(t *testing.T) {
	r := startRing(t, "-postgres-prefix", "one/")
	clients, _ := r.startClients("-postgres-prefix", "two/")
	one, two := r.startFleet(r.members()), r.startFleet(clients)

	path := vaultfleet.KV + "/data/only-one"
	one.ok(one.active(), http.MethodPost, path, object{"data": object{"n": 1}})
	require.Equal(t, http.StatusNotFound, two.ask(two.active(), http.MethodGet, path, nil).Status)

	two.underLoad(func(*vaultfleet.Load) {
		one.underLoad(func(*vaultfleet.Load) {
			old := one.active()
			one.killActive(old)
			one.restart(old)
		})
	})
	both := fmt.Sprintf(`(?m)^active server +%[1]s at %[2]s for one/; %[1]s at %[3]s for two/$`,
		product, one.agents[one.index(one.active())].name, two.agents[two.index(two.active())].name)
	for _, a := range append(r.members(), clients...) {
		r.awaitStatus(a, both)
	}
	one.verify()
	two.verify()
	require.Equal(t, 1, two.terms(), "the failover of one cluster must not affect the other")
}
