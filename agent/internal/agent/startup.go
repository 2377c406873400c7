package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// override is a setting whose value from an environment variable replaces another one in the file.
type override struct {
	setting *Setting
	// fileLabel and fileValue are the position and the value in the file.
	fileLabel, fileValue string
}

// findOverrides returns the settings for which the environment takes precedence over a different value in
// the file.
func (c *Config) findOverrides(file Layer) (all []override) {
	for _, s := range Settings {
		if v, ok := file.Values[s.Key]; ok && c.from[s.Key] == s.Variable() && v != c.values[s.Key] {
			all = append(all, override{s, strings.TrimSuffix(file.Label(s.Key), ": "+s.Key), v})
		}
	}
	return all
}

// logOverrides names each variable that overrides the file, since whoever reads the file cannot see it.
func (c *Config) logOverrides(log hclog.Logger) {
	for _, o := range c.overrides {
		value, ignored := Redact(c.values[o.setting.Key]), Redact(o.fileValue)
		if o.setting.secret {
			value, ignored = hidden, hidden
		}
		log.Warn("an environment variable overrides the configuration file",
			"variable", o.setting.Variable(), "value", value, "file", o.fileLabel, "file_value", ignored)
	}
}

// explainStart adds the responsible setting and its origin to an error with which the node failed to start.
// It returns nil for an error that it does not recognize.
func (c *Config) explainStart(err error) error {
	var file *fs.PathError
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		resolved := c.listeners()
		resolved["gossip_advertise"] = c.node.GossipAdvertise
		for _, key := range slices.Sorted(maps.Keys(resolved)) {
			if strings.HasPrefix(resolved[key], dns.Name+":") {
				return fmt.Errorf("%s is %s: %w", c.source(key), resolved[key], dns)
			}
		}
	}
	if c.node.DataDir != "" && (errors.As(err, &file) || strings.Contains(err.Error(), "data directory "+c.node.DataDir)) {
		return fmt.Errorf("%s: %w", c.label("data_dir"), explainOpen(err, c.node.DataDir))
	}
	return nil
}
