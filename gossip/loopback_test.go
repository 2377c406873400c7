package gossip

import (
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestWarnLoopback(t *testing.T) {
	const elsewhere = "198.51.100.7:7946" // nothing is sent to it
	for _, test := range []struct {
		name, role, advertise, mesh, peer string
		listensOnLoopback                 bool
		want                              string
	}{
		{"defaults", RoleClient, "127.0.0.1", "127.0.0.1:7947", elsewhere, true, "set gossip_addr and mesh_addr"},
		{"one machine", RoleMember, "127.0.0.1", "127.0.0.1:7947", "127.0.0.2:7946", true, ""},
		{"advertises loopback", RoleMember, "127.0.1.1", "10.0.0.1:7947", elsewhere, false, "set gossip_advertise"},
		{"advertises every interface", RoleMember, "0.0.0.0", "10.0.0.1:7947", elsewhere, false, "set gossip_advertise"},
		{"member's mesh", RoleMember, "10.0.0.1", "127.0.0.1:7947", elsewhere, false, "set mesh_addr"},
		{"client's mesh", RoleClient, "10.0.0.1", "127.0.0.1:7947", elsewhere, false, ""},
		{"reachable", RoleMember, "10.0.0.1", "10.0.0.1:7947", elsewhere, false, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			var out buffer
			bind := net.IPv4zero
			if test.listensOnLoopback {
				bind = net.ParseIP("127.0.0.1")
			}
			g := &Gossip{
				log: hclog.New(&hclog.LoggerOptions{Output: &out}), bind: bind,
				advertise: hostPort{ip: net.ParseIP(test.advertise)}, self: Node{Role: test.role, MeshAddr: test.mesh},
			}
			g.warnLoopback(test.peer)
			g.warnLoopback(test.peer)
			if test.want == "" {
				require.Empty(t, out.String())
				return
			}
			adapter := newLogAdapter(g.log)
			adapter.isolated = g.isolated.Load
			_, err := adapter.Write([]byte("[ERR] memberlist: Failed to send UDP ping: write udp 127.0.0.1:7946->" + elsewhere + ": sendto: invalid argument"))
			require.NoError(t, err)
			require.Contains(t, out.String(), test.want)
			require.Equal(t, 1, strings.Count(out.String(), "\n"), out.String())
		})
	}
}
