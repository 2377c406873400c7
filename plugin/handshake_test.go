package plugin_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// These tests play a host that does not use package plugin, as one in another language would.

// connPlugin makes go-plugin return the bare connection.
type connPlugin struct {
	goplugin.NetRPCUnsupportedPlugin
}

func (connPlugin) GRPCServer(*goplugin.GRPCBroker, *grpc.Server) error {
	return fmt.Errorf("this is a host, not a plugin")
}

func (connPlugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return conn, nil
}

// start starts the test plugin as a host that speaks the given protocol versions.
func start(t *testing.T, tls bool, versions ...int) (*goplugin.Client, error) {
	t.Helper()
	sets := map[int]goplugin.PluginSet{}
	for _, n := range versions {
		sets[n] = goplugin.PluginSet{plugin.Name: connPlugin{}}
	}
	sockets, err := os.MkdirTemp("", "chord-") // t.TempDir is too long for a socket path.
	require.NoError(t, err)
	cmd := exec.Command(testPlugin)
	cmd.Env = []string{goplugin.EnvUnixSocketDir + "=" + sockets}
	process := goplugin.NewClient(&goplugin.ClientConfig{
		HandshakeConfig: plugin.Handshake, VersionedPlugins: sets, Cmd: cmd, SkipHostEnv: true,
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC}, AutoMTLS: tls, Logger: hclog.NewNullLogger(),
	})
	t.Cleanup(func() {
		process.Kill()
		require.NoError(t, os.RemoveAll(sockets))
	})
	_, err = process.Start()
	return process, err
}

// A host written in a language that cannot generate a certificate can connect without TLS.
func TestHostWithoutCertificate(t *testing.T) {
	process, err := start(t, false, 1)
	require.NoError(t, err)
	client, err := process.Client()
	require.NoError(t, err)
	conn, err := client.Dispense(plugin.Name)
	require.NoError(t, err)
	ctx, rpc := t.Context(), proto.NewBackendClient(conn.(*grpc.ClientConn))
	_, err = rpc.Configure(ctx, &proto.ConfigureRequest{})
	require.NoError(t, err)

	put := &proto.PutRequest{Key: []byte("k"), Value: []byte("v")}
	future := protowire.AppendTag(nil, 18_999, protowire.BytesType)
	put.ProtoReflect().SetUnknown(protowire.AppendString(future, "a field that only a newer host knows"))
	_, err = rpc.Put(ctx, put)
	require.NoError(t, err)
	got, err := rpc.Get(ctx, &proto.GetRequest{Key: put.Key})
	require.NoError(t, err)
	require.Equal(t, put.Value, got.GetEntry().GetValue())
}

// Host and plugin negotiate the newest protocol version that both speak.
func TestVersions(t *testing.T) {
	process, err := start(t, true, 1, 2)
	require.NoError(t, err)
	require.Equal(t, 1, process.NegotiatedVersion())

	// A host that has dropped version 1 learns that the plugin has nothing newer.
	_, err = start(t, true, 2, 3)
	require.ErrorContains(t, err, "Plugin version: 1")
}
