package clients

import (
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestConsulClientACL makes the calls that Terraform's Consul provider makes through this client, and
// compares the fields that the provider compares.
func TestConsulClientACL(t *testing.T) {
	ring, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 1, Patience: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	require.NoError(t, ring.Start(t.Context()))
	const secret = "9e3b6c10-52d7-4a8f-b1e4-6f0a7d2c8e95"
	client, err := api.NewClient(&api.Config{Address: ring.Members[0].HTTPAddr, Token: secret, Transport: &http.Transport{DisableKeepAlives: true}})
	require.NoError(t, err)
	acl, query, write := client.ACL(), &api.QueryOptions{Datacenter: "dc1"}, &api.WriteOptions{Datacenter: "dc1"}
	require.EventuallyWithT(t, func(t *assert.CollectT) { // a new ring must raise its level first
		_, _, err := acl.BootstrapWithToken(secret)
		require.NoError(t, err)
	}, time.Minute, 50*time.Millisecond)

	wantPolicy := api.ACLPolicy{Name: "app", Description: "d", Datacenters: []string{"dc1"}, Rules: "service \"a\" { policy = \"write\" intentions = \"read\" }\n"}
	policy, _, err := acl.PolicyCreate(&wantPolicy, write)
	require.NoError(t, err)
	_, _, err = acl.PolicyUpdate(policy, write)
	require.NoError(t, err)
	policy, _, err = acl.PolicyRead(policy.ID, query)
	require.NoError(t, err)
	require.Equal(t, wantPolicy, api.ACLPolicy{Name: policy.Name, Description: policy.Description, Datacenters: policy.Datacenters, Rules: policy.Rules})

	const expiry = "2200-01-02T03:04:05+02:00"
	expires, err := time.Parse(time.RFC3339, expiry)
	require.NoError(t, err)
	wantToken := &api.ACLToken{Description: "d", Local: true, ExpirationTime: &expires, Policies: []*api.ACLLink{{Name: "global-read-only"}}}
	token, _, err := acl.TokenCreate(wantToken, write)
	require.NoError(t, err)
	wantToken.AccessorID = token.AccessorID
	_, _, err = acl.TokenUpdate(wantToken, write)
	require.NoError(t, err)

	// A policy attachment sends the token back as it was read.
	token, _, err = acl.TokenRead(token.AccessorID, query)
	require.NoError(t, err)
	token.Policies = append(token.Policies, &api.ACLLink{Name: "app"})
	_, _, err = acl.TokenUpdate(token, write)
	require.NoError(t, err)
	expanded, _, err := acl.TokenReadExpanded(token.AccessorID, query)
	require.NoError(t, err)
	require.True(t, expanded.Local)
	require.Equal(t, expiry, expanded.ExpirationTime.Format(time.RFC3339))
	require.Equal(t, wantPolicy.Rules, expanded.ExpandedPolicies[1].Rules)
	require.Empty(t, expanded.SecretID)
	listed, _, err := acl.TokenListFiltered(api.ACLTokenFilterOptions{Policy: policy.ID}, query)
	require.NoError(t, err)
	require.Len(t, listed, 1)

	wantRole := api.ACLRole{
		Name: "web", Description: "d", Policies: []*api.ACLLink{{ID: policy.ID, Name: "app"}},
		ServiceIdentities: []*api.ACLServiceIdentity{{ServiceName: "web", Datacenters: []string{"dc1"}}},
		NodeIdentities:    []*api.ACLNodeIdentity{{NodeName: "a", Datacenter: "dc1"}},
	}
	var role *api.ACLRole
	require.EventuallyWithT(t, func(t *assert.CollectT) { // roles need a higher level than the bootstrap
		role, _, err = acl.RoleCreate(&wantRole, write)
		require.NoError(t, err)
	}, time.Minute, 50*time.Millisecond)
	_, _, err = acl.RoleUpdate(role, write)
	require.NoError(t, err)
	role, _, err = acl.RoleReadByName("web", query)
	require.NoError(t, err)
	require.NotEmpty(t, role.Hash)
	wantRole.ID, wantRole.Hash, wantRole.CreateIndex, wantRole.ModifyIndex = role.ID, role.Hash, role.CreateIndex, role.ModifyIndex
	require.Equal(t, &wantRole, role)

	token.Roles, token.ServiceIdentities = []*api.ACLLink{{Name: "web"}}, wantRole.ServiceIdentities
	_, _, err = acl.TokenUpdate(token, write)
	require.NoError(t, err)
	clone, _, err := acl.TokenClone(token.AccessorID, "clone", write)
	require.NoError(t, err)
	self, _, err := acl.TokenReadSelf(&api.QueryOptions{Token: clone.SecretID})
	require.NoError(t, err)
	require.Equal(t, "clone", self.Description)
	require.Equal(t, []*api.ACLLink{{ID: role.ID, Name: "web"}}, self.Roles)
	require.Equal(t, wantRole.ServiceIdentities, self.ServiceIdentities)
	_, err = acl.RoleDelete(role.ID, write)
	require.NoError(t, err)
	role, _, err = acl.RoleRead(role.ID, query)
	require.NoError(t, err)
	require.Nil(t, role)

	_, err = acl.TokenDelete(token.AccessorID, write)
	require.NoError(t, err)
	_, err = acl.PolicyDelete(policy.ID, write)
	require.NoError(t, err)
	_, _, err = acl.TokenRead(token.AccessorID, query)
	require.ErrorContains(t, err, "ACL not found")
	_, _, err = acl.PolicyRead(policy.ID, query)
	require.ErrorContains(t, err, "ACL not found")
	policy, _, err = acl.PolicyReadByName("app", query)
	require.NoError(t, err)
	require.Nil(t, policy)
}
