package command

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// An agent on the default address comes before this machine's member, but no other server does.
func TestDefaultAddress(t *testing.T) {
	dataDir := t.TempDir()
	socket := filepath.Join(dataDir, "api.sock")
	require.NoError(t, os.WriteFile(socket, nil, 0o600))
	limits := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	unready := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	closed := httptest.NewServer(limits)
	closed.Close()
	withTLS := httptest.NewUnstartedServer(limits)
	withTLS.TLS = &tls.Config{}
	withTLS.StartTLS()
	for name, c := range map[string]struct {
		server   *httptest.Server
		isCalled bool
	}{
		"an agent":          {httptest.NewServer(limits), true},
		"an unready agent":  {httptest.NewServer(unready), true},
		"Consul":            {httptest.NewServer(http.NotFoundHandler()), false},
		"an agent with TLS": {withTLS, false},
		"nothing":           {closed, false},
	} {
		defer c.server.Close()
		a := &clientFlags{
			streams: &streams{ctx: t.Context(), stderr: io.Discard, environ: []string{"CHORD_DATA_DIR=" + dataDir}},
			timeout: time.Minute, defaultAddr: c.server.Listener.Addr().String(),
		}
		want := "unix://" + socket
		if c.isCalled {
			want = a.defaultAddr
		}
		got, err := a.findTarget()
		require.NoError(t, err)
		require.Equal(t, want, got.addr, name)
	}
}

// The ring of the current directory comes before this machine's member, and that before the user's default ring.
func TestOrderOfRings(t *testing.T) {
	home, dataDir, prod, staging := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	s := &streams{ctx: t.Context(), stderr: io.Discard, environ: []string{"HOME=" + home, "CHORD_DATA_DIR=" + dataDir}}
	for i, dir := range []string{prod, staging} {
		_, err := ringdir.Init(dir, ringdir.Request{Machines: []ringdir.Machine{{Name: "a", Address: fmt.Sprint("127.0.77.", i+1)}}})
		require.NoError(t, err)
		s.makeDefaultRing(dir)
	}
	a := &clientFlags{streams: s, timeout: time.Minute, defaultAddr: "127.0.0.1:" + freePort(t)}
	calls := func(want, ringDir string) {
		t.Helper()
		got, err := a.findTarget()
		require.NoError(t, err)
		require.Equal(t, [2]string{want, ringDir}, [2]string{got.addr, got.ringDir})
	}
	calls("https://127.0.77.1:8500", filepath.Join(home, ".config/chord-plugin/ring"))
	require.NoError(t, os.WriteFile(filepath.Join(dataDir, "api.sock"), nil, 0o600))
	calls("unix://"+dataDir+"/api.sock", "")
	t.Chdir(staging)
	calls("https://127.0.77.2:8500", ".")

	a.command = "leave"
	_, err := a.findTarget()
	require.ErrorContains(t, err, "as in -http-addr a")
	for _, a.addr = range []string{"a", "127.0.77.2:8500", "https://127.0.77.2:8500/"} {
		calls("https://127.0.77.2:8500", ".")
	}
	for _, a.addr = range []string{"127.0.77.3:8500", "127.0.77.2:8200", "http://127.0.77.2:8500"} {
		calls(a.addr, "") // The operator's token goes to no other address.
	}
}

func TestCommandSkipsMachinesThatAreDown(t *testing.T) {
	down := func() (*ringadmin.Status, error) { return nil, backend.ErrNotReady }
	denied := func() (*ringadmin.Status, error) {
		return nil, backend.Errorf(backend.Unauthorized, "", "ACL not found")
	}
	starting := func() (*ringadmin.Status, error) { return &ringadmin.Status{State: "starting"}, nil }
	ready := func() (*ringadmin.Status, error) { return &ringadmin.Status{State: "serving"}, nil }

	require.Equal(t, 3, bestAnswer([]pendingStatus{down, denied, starting, ready, ready}))
	require.Equal(t, 1, bestAnswer([]pendingStatus{down, starting, starting}))
	require.Equal(t, 1, bestAnswer([]pendingStatus{down, denied, denied}))
	require.Equal(t, 0, bestAnswer([]pendingStatus{down, down}))
}

func TestTrialAgentDoesNotStandInForTheRing(t *testing.T) {
	trial := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer trial.Close()
	t.Chdir(t.TempDir())
	_, err := ringdir.Init(".", ringdir.Request{Name: "prod", Machines: []ringdir.Machine{{Address: "127.0.0.2"}}})
	require.NoError(t, err)
	a := &clientFlags{streams: &streams{ctx: t.Context(), stderr: io.Discard}, timeout: time.Minute, defaultAddr: trial.Listener.Addr().String()}
	_, err = a.findTarget()
	require.ErrorContains(t, err, "has the ring prod, but another agent listens")
}
