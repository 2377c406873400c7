package verdict

import (
	"cmp"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// Host describes the server on the node's PostgreSQL socket, or returns "" if the node has no socket.
func Host(s *ringadmin.Status) string {
	h := s.Host
	if h == nil {
		return ""
	}
	name := cmp.Or(h.Product, "a server")
	if h.PID != 0 {
		name += fmt.Sprintf(" (process %d)", h.PID)
	}
	switch h.State {
	case ringadmin.HostAbsent:
		return "none is connected to " + h.Socket
	case ringadmin.HostActive:
		return name + " is active"
	case ringadmin.HostStandby:
		return name + " is a standby"
	}
	return name + " is connected, but does not ask for the lock: " +
		"it is sealed, pauses for 10 s after an error, or waits for its agent to copy the keys"
}

// ActiveHosts says which server of each cluster is active.
func ActiveHosts(s *ringadmin.Status) (texts []string) {
	if s.HostClusters == nil {
		return nil
	}
	for _, c := range *s.HostClusters {
		text := cmp.Or(c.Product, "the one") + " at " + c.Agent
		switch {
		case !c.Active:
			text = "none"
		case c.Agent == "":
			text = "one that uses the plugin or Consul's API"
		}
		if c.Prefix != "" {
			text += " for " + c.Prefix
		} else if len(*s.HostClusters) > 1 {
			text += " for the cluster without a prefix"
		}
		texts = append(texts, text)
	}
	return texts
}
