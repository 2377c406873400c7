package vaultfleet

import (
	"os"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// addDelay puts the mesh and the cluster port of each server behind delaying proxies. These belong to a ring whose
// members never start, and each server listens on the two TCP addresses of one member.
func (f *Fleet) addDelay() error {
	dir, err := os.MkdirTemp(f.cfg.Dir, "proxies")
	if err != nil {
		return err
	}
	if f.proxies, err = cluster.New(cluster.Config{Binary: f.cfg.Plugin, Dir: dir, Members: len(f.Servers), Proxied: true}); err != nil {
		return err
	}
	for i, s := range f.Servers {
		m := f.proxies.Members[i]
		s.clusterAddr, s.meshAddr = m.GossipAddr, m.MeshAddr
		s.clusterProxy, s.meshProxy = m.Advertised()
		f.proxies.Network.Delay(m, f.cfg.Delay)
	}
	return nil
}
