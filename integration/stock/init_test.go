//go:build stock

package stock

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

// Of simultaneous initializations, one succeeds, and its keys unseal all servers. A later one changes nothing.
func TestSecondInit(t *testing.T) {
	r := startRing(t)
	f := r.newFleet(r.members(), "")
	f.must(f.vault.Start(f.ctx))

	answers := f.initEverywhere()
	require.Len(t, answers, 1, "successful initializations")
	f.vault.Root = answers[0].String("root_token")
	for _, key := range answers[0].Get("keys").([]any) {
		f.vault.Keys = append(f.vault.Keys, fmt.Sprint(key))
	}
	require.Empty(t, f.initEverywhere(), "sealed servers were initialized again")

	f.unsealAll()
	active := f.active()
	f.must(f.vault.Mount(f.ctx, active))
	f.awaitNamed(active)
	f.underLoad(func(*vaultfleet.Load) {
		require.Empty(t, f.initEverywhere(), "unsealed servers were initialized again")
	})

	for _, s := range f.vault.Servers { // A server keeps the keyring in memory, so only a restart shows damage.
		f.kill(s)
	}
	f.restart(f.vault.Servers...)
	f.verify()
}

// initEverywhere asks all servers at once to initialize the storage, and returns the successful responses.
func (f *fleet) initEverywhere() (succeeded []*vaultfleet.Answer) {
	answers, errs := make([]*vaultfleet.Answer, len(f.agents)), make([]error, len(f.agents))
	var asking sync.WaitGroup
	for i, s := range f.vault.Servers {
		asking.Go(func() {
			answers[i], errs[i] = s.Ask(f.ctx, "", http.MethodPut, "sys/init", object{"secret_shares": 5, "secret_threshold": 3})
		})
	}
	asking.Wait()
	for i, a := range answers {
		f.must(errs[i])
		if a.OK() {
			succeeded = append(succeeded, a)
		} else {
			f.Logf("%s: status %d: %s", f.vault.Servers[i].Name, a.Status, a.Text)
		}
	}
	return succeeded
}
