package plugin_test

import (
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/backendtest"
)

// The whole contract holds through a real plugin process. The timed cases wait for real TTLs, so the other slow
// tests of this package run in parallel with it.
func TestConformance(t *testing.T) {
	t.Parallel()
	backendtest.RunWith(t, func(t *testing.T) backend.Backend {
		return open(t, nil)
	}, backendtest.Options{Must: backend.KnownCapabilities, Patience: 2 * time.Second})
}
