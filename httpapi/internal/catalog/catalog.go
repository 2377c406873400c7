package catalog

import (
	"context"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// catalogNode is a node in the format of Consul's catalog. The catalog lists the nodes that gossip knows,
// except those that have left.
type catalogNode struct {
	ID, Node, Address, Datacenter string
	TaggedAddresses, Meta         map[string]string
	CreateIndex, ModifyIndex      uint64
}

// nodeService is a service as it appears next to its node.
type nodeService struct {
	Instance
	CreateIndex, ModifyIndex uint64
}

// ServiceEntry is a service and its node in one flat object.
type ServiceEntry struct {
	ID, Node, Address, Datacenter string
	TaggedAddresses, NodeMeta     map[string]string

	ServiceID, ServiceName, ServiceAddress string
	ServiceTags                            []string
	ServiceMeta                            map[string]string
	ServiceTaggedAddresses                 map[string]serviceAddress
	ServicePort                            int
	ServiceWeights                         serviceWeights
	ServiceEnableTagOverride               bool
	CreateIndex, ModifyIndex               uint64
}

// HealthCheck is a check with its node.
type HealthCheck struct {
	Node, CheckID, Name, Status, Notes, Output, ServiceID, ServiceName string
	ServiceTags                                                        []string
	Type, Interval, Timeout                                            string
	ExposedPort                                                        int
	Definition                                                         struct{}
	CreateIndex, ModifyIndex                                           uint64
}

// ServiceHealth is a service with its node and all checks that apply to it.
type ServiceHealth struct {
	Node    catalogNode
	Service nodeService
	Checks  []HealthCheck
}

// member is a node with its services and checks. The first check is the node's own.
type member struct {
	node     catalogNode
	services []nodeService
	checks   []HealthCheck
}

// Catalog holds the ring's nodes and their services, sorted by node name.
type Catalog []member

// Catalog combines the given nodes with what their agents have announced. The index grows when a
// service or check changes.
func (r *Registry) Catalog(ctx context.Context, members []ringadmin.Member) (Catalog, uint64, error) {
	known, index, err := r.announcements(ctx)
	if err != nil {
		return nil, 0, err
	}
	byName := map[string]member{}
	for _, m := range members {
		status := wire.NewAgentMember(m)
		if status.Status != wire.SerfAlive && status.Status != wire.SerfFailed {
			continue
		}
		if _, twice := byName[m.Name]; twice && status.Status != wire.SerfAlive {
			continue // an earlier incarnation of the node
		}
		byName[m.Name] = newMember(status, m.ID, r.cfg.Datacenter, known[m.Name])
	}
	names := slices.Sorted(maps.Keys(byName))
	all := make(Catalog, len(names))
	for i, name := range names {
		all[i] = byName[name]
	}
	return all, index, nil
}

// newMember combines a node's gossip state with its announcement.
func newMember(status wire.AgentMember, id, datacenter string, at announcement) member {
	m := member{node: catalogNode{
		ID: id, Node: status.Name, Address: status.Addr, Datacenter: datacenter, Meta: map[string]string{},
		TaggedAddresses: map[string]string{"lan": status.Addr, "wan": status.Addr}, CreateIndex: 1, ModifyIndex: 1,
	}}
	alive := HealthCheck{Node: status.Name, CheckID: nodeCheckID, Name: "Serf Health Status", Status: Passing, Output: "Agent alive and reachable", ServiceTags: []string{}, CreateIndex: 1, ModifyIndex: 1}
	if status.Status != wire.SerfAlive {
		alive.Status, alive.Output = Critical, "Agent not live or unreachable"
	}
	m.checks = append(m.checks, alive)
	for _, id := range slices.Sorted(maps.Keys(at.Services)) {
		m.services = append(m.services, nodeService{*at.Services[id], at.index, at.index})
	}
	for _, id := range slices.Sorted(maps.Keys(at.Checks)) {
		m.checks = append(m.checks, at.Checks[id].healthCheck(status.Name, &at))
	}
	return m
}

// healthCheck returns c as a check of the named node.
func (c *Check) healthCheck(node string, all *announcement) HealthCheck {
	h := HealthCheck{
		Node: node, CheckID: c.CheckID, Name: c.Name, Status: c.Status, Notes: c.Notes, Output: c.Output, ServiceID: c.ServiceID,
		ServiceTags: []string{}, Type: "ttl", CreateIndex: all.index, ModifyIndex: all.index,
	}
	if s := all.Services[c.ServiceID]; s != nil {
		h.ServiceName, h.ServiceTags = s.Service, s.Tags
	}
	return h
}

// A View computes an endpoint's response from the catalog. name is the end of the request's path.
type View func(c Catalog, q wire.Query, name string) any

// VisibleTo returns the part of the catalog that a caller may see.
func (c Catalog) VisibleTo(v Viewer) Catalog {
	if v.MayAll(acl.Read, acl.Node, "") && v.MayAll(acl.Read, acl.Service, "") {
		return c
	}
	out := Catalog{}
	for _, m := range c {
		if !v.Sees(acl.Node, m.node.Node) {
			continue
		}
		m.services = slices.DeleteFunc(slices.Clone(m.services), func(s nodeService) bool { return !v.Sees(acl.Service, s.Service) })
		m.checks = slices.DeleteFunc(slices.Clone(m.checks), func(one HealthCheck) bool {
			return one.ServiceName != "" && !v.Sees(acl.Service, one.ServiceName)
		})
		out = append(out, m)
	}
	return out
}

// ServicesVisibleTo returns the services that a caller may see, without their nodes and checks.
func (c Catalog) ServicesVisibleTo(v Viewer) Catalog {
	var all []nodeService
	for _, m := range c {
		all = append(all, m.services...)
	}
	return Catalog{{services: slices.DeleteFunc(all, func(s nodeService) bool { return !v.Sees(acl.Service, s.Service) })}}
}

// Nodes is the view for /v1/catalog/nodes.
func (c Catalog) Nodes(wire.Query, string) any {
	all := make([]catalogNode, len(c))
	for i := range c {
		all[i] = c[i].node
	}
	return all
}

// Node is the view for /v1/catalog/node/NAME. It is null for an unknown node.
func (c Catalog) Node(_ wire.Query, name string) any {
	m := c.find(name)
	if m == nil {
		return nil
	}
	services := make(map[string]nodeService, len(m.services))
	for _, s := range m.services {
		services[s.ID] = s
	}
	return struct {
		Node     catalogNode
		Services map[string]nodeService
	}{m.node, services}
}

func (c Catalog) find(name string) *member {
	for i := range c {
		if c[i].node.Node == name {
			return &c[i]
		}
	}
	return nil
}

// Services is the view for /v1/catalog/services: the service names with all their tags.
func (c Catalog) Services(wire.Query, string) any {
	all := map[string][]string{}
	for _, m := range c {
		for _, s := range m.services {
			tags := slices.Concat(all[s.Service], s.Tags)
			slices.Sort(tags)
			if all[s.Service] = slices.Compact(tags); len(tags) == 0 {
				all[s.Service] = []string{}
			}
		}
	}
	return all
}

// Service is the view for /v1/catalog/service/NAME.
func (c Catalog) Service(q wire.Query, name string) any {
	all := []ServiceEntry{}
	c.each(q, name, func(m *member, s *nodeService) {
		all = append(all, ServiceEntry{
			ID: m.node.ID, Node: m.node.Node, Address: m.node.Address, Datacenter: m.node.Datacenter, TaggedAddresses: m.node.TaggedAddresses, NodeMeta: m.node.Meta,
			ServiceID: s.ID, ServiceName: s.Service, ServiceAddress: s.Address, ServiceTags: s.Tags, ServiceMeta: s.Meta,
			ServiceTaggedAddresses: s.TaggedAddresses, ServicePort: s.Port, ServiceWeights: s.Weights, ServiceEnableTagOverride: s.EnableTagOverride,
			CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
		})
	})
	return all
}

// each calls do for every instance of the named service that has all the tags in the query.
func (c Catalog) each(q wire.Query, name string, do func(m *member, s *nodeService)) {
	for i := range c {
		for j := range c[i].services {
			s := &c[i].services[j]
			lacks := func(tag string) bool { return tag != "" && !slices.Contains(s.Tags, tag) }
			if s.Service == name && !slices.ContainsFunc(q.Values["tag"], lacks) {
				do(&c[i], s)
			}
		}
	}
}

// ServiceHealth is the view for /v1/health/service/NAME. With ?passing it lists only instances whose checks
// all pass.
func (c Catalog) ServiceHealth(q wire.Query, name string) any {
	all := []ServiceHealth{}
	only := q.Has(Passing) && q.Get(Passing) != "false" && q.Get(Passing) != "0"
	c.each(q, name, func(m *member, s *nodeService) {
		one := ServiceHealth{Node: m.node, Service: *s, Checks: []HealthCheck{}}
		fails := false
		for _, check := range m.checks {
			if check.ServiceID == "" || check.ServiceID == s.ID {
				one.Checks = append(one.Checks, check)
				fails = fails || check.Status != Passing
			}
		}
		if !only || !fails {
			all = append(all, one)
		}
	})
	return all
}

// NodeHealth is the view for /v1/health/node/NAME.
func (c Catalog) NodeHealth(_ wire.Query, name string) any {
	if m := c.find(name); m != nil {
		return m.checks
	}
	return []HealthCheck{}
}

// ChecksInState is the view for /v1/health/state/STATE.
func (c Catalog) ChecksInState(_ wire.Query, state string) any {
	all := []HealthCheck{}
	for _, m := range c {
		for _, check := range m.checks {
			if state == "any" || check.Status == state {
				all = append(all, check)
			}
		}
	}
	return all
}

// A Viewer decides which nodes and services a caller may see.
type Viewer interface {
	// MayAll reports whether the caller has a level on every name that begins with prefix.
	MayAll(need acl.Level, what acl.Resource, prefix string) bool
	// Sees reports whether the caller may read one name.
	Sees(what acl.Resource, name string) bool
}
