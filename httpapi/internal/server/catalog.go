package server

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/catalog"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// readCatalog returns the catalog and an index that grows when services change.
func (h *Handler) readCatalog(ctx context.Context) (catalog.Catalog, uint64, error) {
	members, err := h.cfg.Admin.Members(ctx)
	if err != nil {
		return nil, 0, err
	}
	return h.registry.Catalog(ctx, members)
}

// catalogOf returns a handler that responds with a view of the visible part of the catalog.
func (h *Handler) catalogOf(name string, view catalog.View, visible func(catalog.Catalog, catalog.Viewer) catalog.Catalog) handlerFunc {
	return serveState(h.catalog, func(v viewer, c catalog.Catalog, q wire.Query) any {
		if q.Get("node-meta") != "" {
			c = nil // No node has metadata.
		}
		return view(visible(c, v), q, name)
	})
}

// serviceNames handles /v1/catalog/services, which names no node and so needs no permission on one.
func (h *Handler) serviceNames(string) handlerFunc {
	return h.catalogOf("", catalog.Catalog.Services, catalog.Catalog.ServicesVisibleTo)
}

// wholeCatalog adapts a view for a path that does not end with a name.
func wholeCatalog(view catalog.View) func(*Handler, string) handlerFunc {
	return func(h *Handler, _ string) handlerFunc { return h.catalogOf("", view, catalog.Catalog.VisibleTo) }
}

// namedCatalog adapts a view for a path that ends with a name.
func namedCatalog(view catalog.View) func(*Handler, string) handlerFunc {
	return func(h *Handler, name string) handlerFunc {
		if name == "" {
			return func(http.ResponseWriter, *http.Request) error {
				return wire.Invalidf("Missing name: put it at the end of the path")
			}
		}
		return h.catalogOf(name, view, catalog.Catalog.VisibleTo)
	}
}

// datacenters handles /v1/catalog/datacenters.
func (h *Handler) datacenters(w http.ResponseWriter, r *http.Request) error {
	if _, err := wire.ParseQuery(r); err != nil {
		return err
	}
	return writeJSON(w, r, http.StatusOK, []string{h.cfg.Datacenter})
}

// agentService is a service in the format of /v1/agent/services.
type agentService struct {
	catalog.Instance
	Datacenter string
}

// agentServices handles /v1/agent/services. It returns this agent's services by ID.
func (h *Handler) agentServices(w http.ResponseWriter, r *http.Request) error {
	if _, err := readUnfiltered(r); err != nil {
		return err
	}
	v, err := h.viewer(r.Context())
	if err != nil {
		return err
	}
	all := map[string]agentService{}
	for id, s := range h.registry.Local().Services {
		if v.Sees(acl.Service, s.Service) {
			all[id] = agentService{*s, h.cfg.Datacenter}
		}
	}
	return writeJSON(w, r, http.StatusOK, all)
}

// agentChecks handles /v1/agent/checks. It returns this agent's checks by ID.
func (h *Handler) agentChecks(w http.ResponseWriter, r *http.Request) error {
	if _, err := readUnfiltered(r); err != nil {
		return err
	}
	name, err := h.nodeName(r.Context())
	if err != nil {
		return err
	}
	v, err := h.viewer(r.Context())
	if err != nil {
		return err
	}
	all := map[string]catalog.HealthCheck{}
	for id, one := range h.registry.LocalChecks(name) {
		if one.ServiceName == "" && v.Sees(acl.Node, name) || one.ServiceName != "" && v.Sees(acl.Service, one.ServiceName) {
			all[id] = one
		}
	}
	return writeJSON(w, r, http.StatusOK, all)
}

// readUnfiltered parses the query and rejects ?filter. If the filter were ignored, the client would mistake
// the response for a filtered one.
func readUnfiltered(r *http.Request) (wire.Query, error) {
	q, err := wire.ParseQuery(r)
	if err == nil && q.Get("filter") != "" {
		err = wire.Invalidf("Invalid query parameter: \"filter\" - this agent does not support filters; leave it out and filter the response")
	}
	return q, err
}
