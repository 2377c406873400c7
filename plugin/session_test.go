package plugin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/plugin/internal/frozen"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

func TestShortTTLNeedsFencesAndANewPlugin(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	today := dialServer(t, func(server *grpc.Server) { proto.RegisterBackendServer(server, serviceOf(store)) })
	short := backend.SessionOptions{TTL: backend.MinFencedTTL, Fenced: true}

	c := connectTo(t, proto.NewBackendClient(today), nil)
	require.Equal(t, backend.MinFencedTTL, c.MinFencedTTL())
	made, err := c.CreateSession(t.Context(), short)
	require.NoError(t, err)
	require.Equal(t, short.TTL, made.TTL)
	_, err = c.CreateSession(t.Context(), backend.SessionOptions{TTL: short.TTL})
	require.ErrorContains(t, err, "must be 10s to")

	p, err := frozen.Load(frozen.V1)
	require.NoError(t, err)
	oldStore := memory.New(backend.DefaultLimits())
	behind := dialServer(t, func(server *grpc.Server) { proto.RegisterBackendServer(server, serviceOf(oldStore)) })
	conn := dialServer(t, func(server *grpc.Server) { server.RegisterService(p.Between(behind), nil) })
	old := connectTo(t, proto.NewBackendClient(conn), nil)
	require.Equal(t, backend.MinTTL, old.MinFencedTTL())
	_, err = old.Lock(t.Context(), backend.LockOptions{Key: "k", Own: short})
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.ErrorContains(t, err, "this plugin does not support a TTL below 10s; upgrade it")
	_, err = old.CreateSession(t.Context(), backend.SessionOptions{TTL: backend.MinTTL, Fenced: true})
	require.NoError(t, err)
}
