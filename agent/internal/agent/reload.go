package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// reloadable lists the settings that can change without a restart.
var reloadable = []string{"log_level", "sync_rate", "repair_rate", "intended_members", "audit_log"}

// Reload loads the settings again, applies the changed ones that do not require a restart, checks the certificates
// for renewal, and logs the result.
func (n *Node) Reload(load func() (*Config, error), log hclog.Logger) {
	c, err := load()
	if err != nil {
		log.Error("configuration reload failed; keeping the current settings", "error", err)
		n.problems.Put("reload", problem.ConfigInvalid.New(
			"the configuration is invalid, so this agent could not start again: %v. Correct it, and send SIGHUP", err))
		return
	}
	n.problems.Put("reload")
	var taken, waiting []string
	n.mu.Lock()
	for _, s := range Settings {
		switch {
		case n.values[s.Key] == c.values[s.Key]:
		case slices.Contains(reloadable, s.Key) && (s.Key != "audit_log" || n.audits):
			taken = append(taken, s.Key)
		default:
			waiting = append(waiting, s.Key)
		}
	}
	for _, key := range reloadable {
		n.values[key] = c.values[key]
	}
	n.mu.Unlock()
	log.SetLevel(c.Level())
	n.SetRates(c.node.SyncRate, c.node.RepairRate)
	n.SetIntendedMembers(c.node.IntendedMembers)
	if n.audits {
		n.audit.open(c.auditLog) // also starts a new file after rotation
	}
	for _, one := range n.certificates {
		one.requestReload()
	}
	log.Info("reloaded the configuration; checking the certificates", "taken", strings.Join(taken, ", "))
	if c.environmentVersion() != n.environmentVersion {
		waiting = append(waiting, environmentFile)
	}
	if len(waiting) > 0 {
		log.Warn("some changed settings require a restart", "settings", strings.Join(waiting, ", "))
	}
	n.reportRestartDue(waiting)
}

// environmentFile lies beside the configuration file after chord-plugin setup. Only systemd may read it.
const environmentFile = "bucket.env"

// environmentVersion changes whenever the environmentFile does.
func (c *Config) environmentVersion() string {
	info, err := os.Stat(filepath.Join(filepath.Dir(c.file), environmentFile))
	if err != nil || c.file == "" {
		return ""
	}
	return fmt.Sprint(info.ModTime().UnixNano(), info.Size())
}

// reportRestartDue keeps a warning in status for the changes that wait. A ring that has formed needs no list of machines.
func (n *Node) reportRestartDue(waiting []string) {
	if n.Instance.Health().RingID != "" {
		waiting = slices.DeleteFunc(waiting, func(key string) bool { return key == "seeds" || key == "expect" })
	}
	if len(waiting) == 0 {
		n.problems.Put("restart")
		return
	}
	n.problems.Put("restart", problem.RestartDue.About(n.name, "the agent at %q needs a restart to apply the change of %s. "+
		"Restart one machine at a time", n.name, strings.Join(waiting, ", ")))
}
