package httpapi

import (
	"context"
	"net/http"
)

// Role is an ACL role in Consul's format. A token that has the role has its policies and identities.
type Role struct {
	ID, Name, Description    string
	Policies                 []PolicyLink
	ServiceIdentities        []ServiceIdentity `json:",omitempty"`
	NodeIdentities           []NodeIdentity    `json:",omitempty"`
	Hash                     string            `json:",omitempty"`
	CreateIndex, ModifyIndex uint64
}

// RoleLink refers to a role by its ID or its name.
type RoleLink struct{ ID, Name string }

// A ServiceIdentity allows registering a service and its sidecar proxy, and reading all services and nodes.
type ServiceIdentity struct {
	ServiceName string
	// Datacenters, if not empty, restricts the identity to these datacenters.
	Datacenters []string `json:",omitempty"`
}

// A NodeIdentity allows writing a node and reading all services, in one datacenter.
type NodeIdentity struct{ NodeName, Datacenter string }

// PutRole creates a role with PUT /v1/acl/role. If r has an ID, it replaces that role.
func (c *Client) PutRole(ctx context.Context, r Role) (*Role, error) {
	path := "role"
	if r.ID != "" {
		path += "/"
	}
	var made Role
	return &made, c.exchangeJSON(ctx, aclCall(http.MethodPut, path, r.ID), r, &made)
}

// Role returns the role with the given name or ID, from /v1/acl/role/name/NAME.
func (c *Client) Role(ctx context.Context, name string) (*Role, error) {
	var r Role
	return &r, c.fetchJSON(ctx, aclCall(http.MethodGet, "role/name/", name), &r)
}

// Roles lists the roles, from /v1/acl/roles.
func (c *Client) Roles(ctx context.Context) (all []Role, err error) {
	err = c.fetchJSON(ctx, aclCall(http.MethodGet, "roles", ""), &all)
	return all, err
}

// DeleteRole deletes the role with the given name or ID, with DELETE /v1/acl/role/ID.
func (c *Client) DeleteRole(ctx context.Context, name string) error {
	_, err := c.doChange(ctx, aclCall(http.MethodDelete, "role/", name))
	return err
}
