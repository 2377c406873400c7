package integration

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
)

// store returns a client that sends each call to a copy of pick's choice, through the socket in its volume.
func (d *deployment) store(pick func() *pod) *httpapi.Client {
	client, err := httpapi.NewClient(httpapi.ClientConfig{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(d.volume(pick()), "api.sock"))
		},
	}})
	require.NoError(d.t, err)
	return client
}

// startKeyLoad writes keys that must survive many handovers, which a counter that is rewritten all the time cannot show.
// After about five minutes, it deletes as many as it writes.
func startKeyLoad(d *deployment) *load.Load {
	store := d.store(d.anyServing)
	l := load.Start(
		load.Config{Seed: seed, Clients: 4, Think: 100 * time.Millisecond, ListEvery: 2 * time.Second, Generation: time.Minute, Ledger: 1000},
		crew.Target{Name: deploymentName, Backend: store})
	d.t.Cleanup(func() {
		l.Stop()
		require.NoError(d.t, store.Close())
	})
	return l
}

func checkKeyLoad(t *testing.T, l *load.Load) {
	report := l.Stop()
	t.Log(report)
	require.NotZero(t, report.Acknowledged())
	require.NoError(t, report.Judge(t.Context(), l.Targets()...))
	t.Logf("lost: 0 of %d acknowledged keys; revived: 0 of %d deleted ones", report.Acknowledged(), report.Deleted())
}
