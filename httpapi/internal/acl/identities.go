package acl

import (
	"regexp"
	"slices"
)

// Identities holds the identities of a token or role. An identity is shorthand for the rules that a service
// or a node needs to register itself and to discover others.
type Identities struct {
	ServiceIdentities []ServiceIdentity `json:",omitempty"`
	NodeIdentities    []NodeIdentity    `json:",omitempty"`
}

// A ServiceIdentity allows writing a service and its sidecar proxy, and reading all services and nodes.
type ServiceIdentity struct {
	ServiceName string
	// Datacenters, if not empty, restricts the identity to these datacenters.
	Datacenters []string `json:",omitempty"`
}

// A NodeIdentity allows writing a node and reading all services, in one datacenter.
type NodeIdentity struct{ NodeName, Datacenter string }

var (
	datacenterName      = regexp.MustCompile(`^[A-Za-z0-9_-]{1,128}$`)
	serviceIdentityName = regexp.MustCompile(`^[a-z0-9]([a-z0-9_-]{0,254}[a-z0-9])?$`)
	// nodeIdentityName also allows dots and capitals, because a node is named after its host by default.
	nodeIdentityName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,255}$`)
)

// HasIdentities reports whether there is at least one identity.
func (ids Identities) HasIdentities() bool {
	return len(ids.ServiceIdentities)+len(ids.NodeIdentities) > 0
}

// SameIdentities reports whether both have the same identities in the same order.
func (ids Identities) SameIdentities(other Identities) bool {
	return slices.Equal(ids.NodeIdentities, other.NodeIdentities) && slices.EqualFunc(ids.ServiceIdentities, other.ServiceIdentities, func(a, b ServiceIdentity) bool {
		return a.ServiceName == b.ServiceName && slices.Equal(a.Datacenters, b.Datacenters)
	})
}

func (ids Identities) check() error {
	if len(ids.ServiceIdentities)+len(ids.NodeIdentities) > maxIdentitiesEach {
		return invalidf("a token or role can have at most %d identities; write the rules in a policy", maxIdentitiesEach)
	}
	for _, s := range ids.ServiceIdentities {
		switch {
		case !serviceIdentityName.MatchString(s.ServiceName):
			return invalidf("Service identity %q has an invalid name: ServiceName takes up to 256 lowercase letters, digits, '-' and '_', and begins and ends with a letter or digit", excerpt(s.ServiceName))
		case !validDatacenters(s.Datacenters...):
			return invalidf("Service identity %q: Datacenters takes up to %d names of letters, digits, '-' and '_'", excerpt(s.ServiceName), maxDatacenters)
		}
	}
	for _, n := range ids.NodeIdentities {
		switch {
		case !nodeIdentityName.MatchString(n.NodeName):
			return invalidf("Node identity %q has an invalid name: NodeName takes up to 256 letters, digits, '.', '-' and '_', and begins with a letter or digit", excerpt(n.NodeName))
		case !validDatacenters(n.Datacenter):
			return invalidf("Node identity %q needs a Datacenter of letters, digits, '-' and '_'", excerpt(n.NodeName))
		}
	}
	return nil
}

// rulesIn returns the rules that the identities stand for in a datacenter.
func (ids Identities) rulesIn(datacenter string) *rules {
	r := newRules()
	for _, s := range ids.ServiceIdentities {
		if appliesIn(datacenter, s.Datacenters) {
			r.add(r.exact, Service, s.ServiceName, Write)
			r.add(r.exact, Service, s.ServiceName+"-sidecar-proxy", Write)
			r.add(r.prefix, Service, "", Read)
			r.add(r.prefix, Node, "", Read)
		}
	}
	for _, n := range ids.NodeIdentities {
		if n.Datacenter == datacenter {
			r.add(r.exact, Node, n.NodeName, Write)
			r.add(r.prefix, Service, "", Read)
		}
	}
	return r
}

// appliesIn reports whether a policy or identity that lists the given datacenters has an effect in one.
func appliesIn(datacenter string, listed []string) bool {
	return len(listed) == 0 || slices.Contains(listed, datacenter)
}

func validDatacenters(names ...string) bool {
	return len(names) <= maxDatacenters && !slices.ContainsFunc(names, func(name string) bool { return !datacenterName.MatchString(name) })
}
