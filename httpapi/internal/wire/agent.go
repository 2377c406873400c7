package wire

import (
	"net"
	"strconv"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// AgentSelf is the response of /v1/agent/self. The field Chord is an extension; Consul's clients read the
// others.
type AgentSelf struct {
	Config AgentConfig
	Member AgentMember
	Stats  map[string]map[string]string
	Chord  *ringadmin.Status
}

// AgentConfig is the part of an agent's configuration that Consul's clients read.
type AgentConfig struct {
	Datacenter string
	NodeName   string
	NodeID     string
	Server     bool
	Version    string
}

// AgentMember is a node in Consul's format. Tags holds the fields of ringadmin.Member.
type AgentMember struct {
	Name   string
	Addr   string
	Port   uint16
	Tags   map[string]string
	Status int
}

// Consul's member statuses, which come from Serf.
const (
	SerfNone   = 0
	SerfAlive  = 1
	SerfLeft   = 3
	SerfFailed = 4
)

// Datacenter is the default name under which Consul's clients see the ring.
const Datacenter = "dc1"

// NewAgentMember converts a member to Consul's format.
func NewAgentMember(m ringadmin.Member) AgentMember {
	a := AgentMember{
		Name: m.Name,
		Tags: map[string]string{
			"id": m.ID, "role": m.Role, "state": m.State, "version": m.Version,
			"gossip_addr": m.GossipAddr, "mesh_addr": m.MeshAddr, "http_addr": m.HTTPAddr,
		},
	}
	if m.Zone != "" {
		a.Tags["zone"] = m.Zone
	}
	a.Addr, a.Port = splitAddr(m.GossipAddr)
	switch m.State {
	case "alive", "suspect": // Serf counts a suspect as alive until its failure is confirmed.
		a.Status = SerfAlive
	case "left":
		a.Status = SerfLeft
	case "dead":
		a.Status = SerfFailed
	default:
		a.Status = SerfNone
	}
	return a
}

// ToBackend reverses NewAgentMember.
func (a AgentMember) ToBackend() ringadmin.Member {
	return ringadmin.Member{
		Name: a.Name, ID: a.Tags["id"], Role: a.Tags["role"], Zone: a.Tags["zone"], State: a.Tags["state"], Version: a.Tags["version"],
		GossipAddr: a.Tags["gossip_addr"], MeshAddr: a.Tags["mesh_addr"], HTTPAddr: a.Tags["http_addr"],
	}
}

// splitAddr splits host:port. If addr has another form, it returns all of addr as the host.
func splitAddr(addr string) (host string, port uint16) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return addr, 0
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return addr, 0
	}
	return host, uint16(n)
}
