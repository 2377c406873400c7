package command

import (
	"bufio"
	"context"
	"os/exec"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// binary returns the path of chord-plugin, as provided by TestMain.
func binary(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("chord-plugin")
	require.NoError(t, err)
	return path
}

func openHere(t *testing.T, configuration map[string]string) (*plugin.Client, error) {
	t.Helper()
	return plugin.Open(t.Context(), plugin.Config{Path: binary(t), Configuration: configuration})
}

func bounded(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestPluginAlone(t *testing.T) {
	c, err := openHere(t, map[string]string{"name": "here", "memory": "true", "max_value_size": "10"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	ctx := bounded(t)
	_, err = c.Put(ctx, "k", []byte("v"), backend.PutOptions{}) // waits for the ring
	require.NoError(t, err)
	e, err := c.Get(ctx, "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, "v", string(e.Value))
	_, err = c.Put(ctx, "k", []byte("12345678901"), backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrTooLarge)
	s, err := c.Status(ctx)
	require.NoError(t, err)
	require.Equal(t, "here", s.Name)
	require.Equal(t, "member", s.Role)
	require.Empty(t, s.HTTPAddr)
	require.Equal(t, version, c.Info().Version)
	require.False(t, reflect.ValueOf(c).Elem().FieldByName("only").Elem().FieldByName("gate").IsNil(), "the plugin announces admission control, so the host queues excess calls")
}

// A plugin with seeds is a client of their ring, and can serve the HTTP API.
func TestPluginClient(t *testing.T) {
	agent := exec.Command(binary(t), "agent", "-name", "member", "-gossip-addr", "127.0.0.1:0", "-mesh-addr", "127.0.0.1:0", "-http-addr", "")
	stdout, err := agent.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, agent.Start())
	t.Cleanup(func() {
		require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
		require.NoError(t, agent.Wait())
	})
	seeds := ""
	for lines := bufio.NewScanner(stdout); seeds == "" && lines.Scan(); {
		addr, _ := strings.CutPrefix(lines.Text(), "  gossip")
		if addr != lines.Text() {
			seeds = strings.TrimSpace(addr)
		}
	}
	require.NotEmpty(t, seeds)

	c, err := openHere(t, map[string]string{"seeds": seeds, "http_addr": "127.0.0.1:0"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	ctx := bounded(t)
	_, err = c.Put(ctx, "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	s, err := c.Status(ctx)
	require.NoError(t, err)
	require.Equal(t, "client", s.Role)

	out, err := exec.CommandContext(ctx, binary(t), "kv", "get", "k", "-http-addr", s.HTTPAddr).Output()
	require.NoError(t, err)
	require.Equal(t, "v", string(out))
}

func TestPluginRejectsInvalidSettings(t *testing.T) {
	for _, test := range []struct {
		values map[string]string
		want   string
	}{
		{map[string]string{"seed": "127.0.0.1:1"}, `seed: unknown setting; did you mean "seeds"?`},
		{map[string]string{"replicas": "9"}, `replicas: invalid value "9"; expected 1 to 5`},
		{map[string]string{"data_dir": "/dev/null"}, "/dev/null is a file"},
	} {
		_, err := openHere(t, test.values)
		require.ErrorIs(t, err, backend.ErrInvalid)
		require.ErrorContains(t, err, test.want)
	}
}

// A plugin whose node has failed exits, because its host restarts only a plugin that has died.
func TestFailedPluginExits(t *testing.T) {
	agent, url, log := runAgent(t, "-name", "twin")
	waitForLog(t, log, "serving as a member")
	c, err := openHere(t, map[string]string{"name": "twin", "seeds": gossipOf(t, url)})
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Get(bounded(t), "k", backend.GetOptions{})
	require.ErrorContains(t, err, `the name "twin" is taken`)
	select {
	case <-c.Done():
	case <-bounded(t).Done():
		t.Error("the plugin is still running")
	}
	_, err = c.Get(bounded(t), "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorContains(t, err, `the name "twin" is taken`)

	// Restarts would go on until the agent is down, and the plugin would then take its place.
	restarting, err := plugin.Open(bounded(t), plugin.Config{Path: binary(t), Configuration: map[string]string{"name": "twin", "seeds": gossipOf(t, url)}, Restart: true})
	require.NoError(t, err)
	defer restarting.Close()
	_, err = backend.Modify(bounded(t), restarting, "k", backend.PutOptions{}, func(*backend.Entry) ([]byte, error) { return nil, nil })
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorContains(t, err, `the name "twin" is taken`)
	require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
	require.NoError(t, agent.Wait())
}

// With leave_on_stop, a plugin leaves the ring when its host closes it. Otherwise it keeps its place.
func TestPluginLeaves(t *testing.T) {
	agent, url, log := runAgent(t, "-name", "agent")
	waitForLog(t, log, "serving as a member")
	seeds := gossipOf(t, url)
	members := func() string {
		out, err := exec.CommandContext(bounded(t), binary(t), "ring", "-http-addr", url).Output()
		require.NoError(t, err)
		return string(out)
	}
	for _, leave := range []string{"true", "false"} {
		c, err := openHere(t, map[string]string{"name": "plugin" + leave, "seeds": seeds, "memory": "true", "leave_on_stop": leave})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			ring, err := c.Ring(bounded(t))
			return err == nil && len(ring.Members) == 2 && !ring.Joint
		}, 30*time.Second, 20*time.Millisecond)
		require.NoError(t, c.Close())
		if leave == "true" {
			require.NotContains(t, members(), "plugintrue")
		} else {
			require.Contains(t, members(), "pluginfalse")
		}
	}
	require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
	for log.Scan() {
	}
	require.NoError(t, agent.Wait())
}
