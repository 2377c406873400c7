package verdict

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

func TestActiveHosts(t *testing.T) {
	clusters := []ringadmin.HostCluster{
		{},
		{Prefix: "prod/", Active: true, Agent: "n1", Product: "Vault"},
		{Prefix: "vault/", Active: true},
	}
	require.Equal(t, []string{
		"none for the cluster without a prefix",
		"Vault at n1 for prod/",
		"one that uses the plugin or Consul's API for vault/",
	}, ActiveHosts(&ringadmin.Status{HostClusters: &clusters}))
	require.Equal(t, []string{"none"}, ActiveHosts(&ringadmin.Status{HostClusters: new(clusters[:1])}))
	require.Empty(t, ActiveHosts(&ringadmin.Status{}))
}
