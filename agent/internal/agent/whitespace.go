package agent

import (
	"maps"
	"strconv"

	"github.com/hashicorp/go-hclog"
)

// Trim removes accidental white space from a value of the setting.
func (s *Setting) Trim(v string) string {
	if s.isPath {
		return TrimPath(v)
	}
	return TrimSpace(v)
}

// trimmed returns the layer with all its values trimmed.
func (l Layer) trimmed() Layer {
	l.Values = maps.Clone(l.Values)
	for _, s := range Settings {
		if v, ok := l.Values[s.Key]; ok {
			l.Values[s.Key] = s.Trim(v)
		}
	}
	return l
}

// logKeptSpace warns of each path whose spaces TrimPath has kept.
func (c *Config) logKeptSpace(log hclog.Logger) {
	for _, s := range Settings {
		if v := c.values[s.Key]; s.isPath && v != TrimSpace(v) {
			log.Warn("a path begins or ends with white space, and is used because it exists; stop the node and rename it", "setting", c.source(s.Key), "path", strconv.Quote(v))
		}
	}
}
