package server

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// minRoleLevel is the lowest ring level at which every node enforces roles and identities. An older node
// would overlook a role's deny rules, and drop the roles of a token that it updates.
const minRoleLevel = 3

// checkRoleSupport returns an error if the ring may have nodes that do not know roles and identities.
func (h *Handler) checkRoleSupport(ctx context.Context) error {
	status, err := h.cfg.Admin.Status(ctx)
	if err != nil || status.Level >= minRoleLevel {
		return err
	}
	return backend.Errorf(backend.NotReady, "", "the ring is at level %d, and ACL roles and identities need level %d: nodes of older versions would not enforce them; upgrade the nodes that chord-plugin ring lists", status.Level, minRoleLevel)
}

func (h *Handler) toRole(r *acl.Role) wire.Role {
	out := wire.Role{ID: r.ID, Name: r.Name, Description: r.Description, Policies: h.policyLinks(r.Policies)}
	out.ServiceIdentities, out.NodeIdentities = toIdentities(r.Identities)
	out.Hash = contentHash(r.Name, r.Description, r.Policies, r.Identities)
	out.CreateIndex, out.ModifyIndex = r.Indexes()
	return out
}

func toIdentities(ids acl.Identities) (services []wire.ServiceIdentity, nodes []wire.NodeIdentity) {
	for _, s := range ids.ServiceIdentities {
		services = append(services, wire.ServiceIdentity(s))
	}
	for _, n := range ids.NodeIdentities {
		nodes = append(nodes, wire.NodeIdentity(n))
	}
	return services, nodes
}

// roles handles GET /v1/acl/roles. With ?policy it lists only the roles that have that policy.
func (h *Handler) roles(w http.ResponseWriter, r *http.Request) error {
	all, err := h.resolver.Roles(r.Context())
	if err != nil {
		return err
	}
	policy, out := r.URL.Query().Get("policy"), []wire.Role{}
	for _, role := range all {
		if one := h.toRole(role); matchesFilter(one.Policies, policy) {
			out = append(out, one)
		}
	}
	return writeJSON(w, r, http.StatusOK, out)
}

func (h *Handler) readRole(w http.ResponseWriter, r *http.Request, name string) error {
	role, err := h.resolver.Role(r.Context(), name)
	if err != nil {
		return err
	}
	return writeJSON(w, r, http.StatusOK, h.toRole(role))
}

// putRole creates a role, or replaces the role with the given ID.
func (h *Handler) putRole(w http.ResponseWriter, r *http.Request, id string) error {
	var in roleInput
	if err := strictJSON.read(w, r, &in); err != nil {
		return err
	}
	want, err := in.role(id)
	if err != nil {
		return err
	}
	if err := h.checkRoleSupport(r.Context()); err != nil {
		return err
	}
	role, err := h.resolver.PutRole(r.Context(), want)
	if err != nil {
		return err
	}
	callerOf(r.Context()).recordRole(role)
	return writeJSON(w, r, http.StatusOK, h.toRole(role))
}

func (h *Handler) deleteRole(w http.ResponseWriter, r *http.Request, name string) error {
	role, err := h.resolver.Role(r.Context(), name)
	if err != nil {
		return err
	}
	callerOf(r.Context()).recordRole(role)
	if err := h.resolver.DeleteRole(r.Context(), role.ID); err != nil {
		return err
	}
	return writeJSON(w, r, http.StatusOK, true)
}
