package command

import (
	"errors"
	"strings"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// identityFlags holds the service and node identities of a token or role. The flags have Consul's syntax.
type identityFlags struct {
	services []httpapi.ServiceIdentity
	nodes    []httpapi.NodeIdentity
}

func (c *command) identityFlags() *identityFlags {
	f := &identityFlags{}
	c.flags.Func("service-identity", "Allow registering the service `NAME`, and reading all services and nodes. NAME:DC1,DC2 applies only in those datacenters. Can be repeated", func(v string) error {
		name, datacenters, limited := strings.Cut(v, ":")
		id := httpapi.ServiceIdentity{ServiceName: name}
		if limited {
			id.Datacenters = strings.Split(datacenters, ",")
		}
		f.services = append(f.services, id)
		return nil
	})
	c.flags.Func("node-identity", "Allow writing a node, given as `NAME:DATACENTER`, and reading all services; can be repeated", func(v string) error {
		name, datacenter, ok := strings.Cut(v, ":")
		if !ok {
			return errors.New("expected NAME:DATACENTER, such as a:dc1")
		}
		f.nodes = append(f.nodes, httpapi.NodeIdentity{NodeName: name, Datacenter: datacenter})
		return nil
	})
	return f
}

func (f *identityFlags) empty() bool { return len(f.services)+len(f.nodes) == 0 }

// identityNames lists identities in the syntax of their flags.
func identityNames(services []httpapi.ServiceIdentity, nodes []httpapi.NodeIdentity) string {
	var names []string
	for _, s := range services {
		names = append(names, strings.TrimSuffix("service "+s.ServiceName+":"+strings.Join(s.Datacenters, ","), ":"))
	}
	for _, n := range nodes {
		names = append(names, "node "+n.NodeName+":"+n.Datacenter)
	}
	return strings.Join(names, ", ")
}
