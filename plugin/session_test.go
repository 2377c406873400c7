package plugin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

func TestShortTTLNeedsFencesAndAPluginThatAnnouncesIt(t *testing.T) {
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

	c.minFencedTTL = 0 // A plugin in another language may leave it unset.
	require.Equal(t, backend.MinTTL, c.MinFencedTTL())
	_, err = c.Lock(t.Context(), backend.LockOptions{Key: "k", Own: short})
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.ErrorContains(t, err, "this plugin does not support a TTL below 10s; upgrade it")
	_, err = c.CreateSession(t.Context(), backend.SessionOptions{TTL: backend.MinTTL, Fenced: true})
	require.NoError(t, err)
}
