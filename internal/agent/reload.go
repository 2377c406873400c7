package agent

import (
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// live are the settings that a node takes while it runs.
var live = []string{"log_level", "sync_rate", "repair_rate", "intended_members", "audit_log"}

// Reload has a node that runs take what has changed in its settings, as far as that can be
// without a restart, and look at its certificates. It logs what was done.
func (n *Node) Reload(c *Config, log hclog.Logger) {
	var taken, waiting []string
	n.mu.Lock()
	for _, s := range Settings {
		switch {
		case n.values[s.Key] == c.values[s.Key]:
		case slices.Contains(live, s.Key) && (s.Key != "audit_log" || n.audits):
			taken = append(taken, s.Key)
		default:
			waiting = append(waiting, s.Key)
		}
	}
	for _, key := range live {
		n.values[key] = c.values[key]
	}
	n.mu.Unlock()
	log.SetLevel(c.Level())
	n.SetRates(c.node.SyncRate, c.node.RepairRate)
	n.SetIntendedMembers(c.node.IntendedMembers)
	if n.audits {
		if err := n.audit.open(c.auditLog); err != nil { // also to begin a new file where it was moved away
			log.Error("the audit log goes on where it was", "error", err)
		}
	}
	for _, one := range n.certificates {
		one.lookNow()
	}
	log.Info("read the configuration again, and looks at the certificates", "taken", strings.Join(taken, ", "))
	if len(waiting) > 0 {
		log.Warn("some settings have changed that need a restart", "settings", strings.Join(waiting, ", "))
	}
}
