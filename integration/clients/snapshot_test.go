package clients

import (
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestConsulSnapshot uses Consul's client to save a snapshot of one ring and restore it into another.
func TestConsulSnapshot(t *testing.T) {
	var clients []*api.Client
	for range 2 {
		ring, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 1, Patience: time.Minute})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, ring.Close()) })
		require.NoError(t, ring.Start(t.Context()))
		c, err := api.NewClient(&api.Config{Address: ring.Members[0].HTTPAddr, Transport: &http.Transport{DisableKeepAlives: true}})
		require.NoError(t, err)
		clients = append(clients, c)
	}
	from, to := clients[0], clients[1]
	_, err := from.KV().Put(&api.KVPair{Key: "a/b", Value: []byte("v"), Flags: 7}, nil)
	require.NoError(t, err)
	saved, meta, err := from.Snapshot().Save(nil)
	require.NoError(t, err)
	defer saved.Close()
	require.NotZero(t, meta.LastIndex)
	require.NoError(t, to.Snapshot().Restore(nil, saved))
	pair, _, err := to.KV().Get("a/b", nil)
	require.NoError(t, err)
	require.Equal(t, "v", string(pair.Value))
	require.EqualValues(t, 7, pair.Flags)
}
