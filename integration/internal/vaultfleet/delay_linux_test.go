package vaultfleet

import (
	"net"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The test plays a server: it listens where the configuration file says, and dials what the file advertises.
func TestDelay(t *testing.T) {
	const delay = 10 * time.Millisecond
	f, err := New(Config{Plugin: os.Args[0], Dir: t.TempDir(), Servers: 1, Delay: delay})
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	config, err := os.ReadFile(f.Servers[0].config)
	require.NoError(t, err)
	addr := func(key string) string {
		match := regexp.MustCompile(key + ` += "(?:https://)?(.+)"`).FindSubmatch(config)
		require.NotNil(t, match, key)
		return string(match[1])
	}
	for bound, advertised := range map[string]string{"mesh_addr": "mesh_advertise", "cluster_address": "cluster_addr"} {
		l, err := net.Listen("tcp", addr(bound))
		require.NoError(t, err)
		defer l.Close()
		out, err := net.Dial("tcp", addr(advertised))
		require.NoError(t, err)
		defer out.Close()
		in, err := l.Accept()
		require.NoError(t, err)
		defer in.Close()

		sent := time.Now()
		_, err = out.Write([]byte{1})
		require.NoError(t, err)
		_, err = in.Read(make([]byte, 1))
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(sent), delay, advertised)
	}
}
