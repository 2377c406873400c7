package agent

import (
	"errors"
	"net/http"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

// OpenForHost starts a node from the settings that a host provides. It returns once the node is listening;
// operations block until the node is part of a ring. In a plugin, the environment also applies, and
// log_level sets the level of logger. An invalid configuration yields a backend.Invalid error.
func OpenForHost(given map[string]string, environ []string, place Place, logger hclog.Logger, version string) (*Node, error) {
	c, err := Load(Layer{Values: given, Label: func(key string) string { return key }}, environ, place)
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "%w", err)
	}
	if place == InPlugin {
		logger.SetLevel(c.Level())
	}
	for _, open := range c.Unprotected() {
		logger.Warn("insecure", "because", open)
	}
	m, err := NewMetrics(place)
	if err != nil {
		return nil, err
	}
	n, err := Open(c, logger, m, version)
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "%w", err)
	}
	if n.httpAddr != "" {
		n.serving.Go(func() {
			if err := <-n.served; !errors.Is(err, http.ErrServerClosed) {
				logger.Error("HTTP server stopped; the plugin continues without it", "addr", n.httpAddr, "error", err)
			}
		})
	}
	return n, nil
}
