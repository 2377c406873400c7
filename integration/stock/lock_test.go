//go:build stock

package stock

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

// longestExpiry is less than any failover took with only the lock of 10 s, which is renewed every third of that.
const longestExpiry = 6 * time.Second

// The kernel kills a hung agent, and its server honors no token that the successor has revoked. A busy machine can delay
// a failover, but cannot hasten it, so the best of several attempts counts.
func TestHungAgent(t *testing.T) {
	const attempts = 4
	r := startRing(t)
	f := r.startFleet(r.members())
	best := patience
	for i := 0; i < attempts && best >= longestExpiry; i++ {
		old := f.active()
		agent := r.Members[f.index(old)]
		token := f.ok(old, http.MethodPost, "auth/token/create", object{"ttl": "1h"}).String("auth", "client_token")
		require.True(t, f.honors(old, token), "this puts the token in the server's cache")
		f.awaitNamed(old)
		awaitRenewals()

		next, took := f.failOver(old, func() { f.must(agent.Freeze()) })
		best = min(best, took)
		f.ok(f.active(old), http.MethodPost, "auth/token/revoke", object{"token": token})
		require.False(t, f.honors(old, token), "%s has revoked the token", next.Name)
		f.restartKilledAgent(old)
		f.awaitNamed(f.active(old)) // OpenBao 2.7 can step down again right after a silent failure.
	}
	require.Less(t, best, longestExpiry)
}

// honors reports whether a server accepts a token within a short time.
func (f *fleet) honors(s *vaultfleet.Server, token string) bool {
	ctx, cancel := context.WithTimeout(f.ctx, requestTimeout)
	defer cancel()
	a, err := s.Ask(ctx, token, http.MethodGet, "auth/token/lookup-self", nil)
	return err == nil && a.OK()
}

// restartKilledAgent waits until the kernel has killed the frozen agent of a server, and starts it as systemd would.
func (f *fleet) restartKilledAgent(s *vaultfleet.Server) {
	agent := f.Members[f.index(s)]
	f.await("the end of "+agent.Name, func(context.Context) error {
		if agent.Running() {
			return errors.New("the agent is still frozen")
		}
		return nil
	})
	f.must(agent.Start())
	f.must(f.WaitAlive(f.ctx))
}
