package server

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// refusalsSeen reports each call of ReadInstant that fails.
type refusalsSeen struct {
	*chord.Instance
	refusals chan error
}

func (r refusalsSeen) ReadInstant(ctx context.Context, do func(ringadmin.Instance) error) error {
	err := r.Instance.ReadInstant(ctx, do)
	if err != nil {
		r.refusals <- err
	}
	return err
}

func TestExportsWaitForAView(t *testing.T) {
	t.Parallel()
	const exports = 6
	m := refusalsSeen{ringOfOne(t), make(chan error, 100)}
	n := serve(t, func(c *Config) { c.Backend = m })
	got := make(chan apitest.Response, exports)
	elsewhere := admission.WithoutReserve(t.Context()) // Exports at other agents use the same views.
	var nest func(open int) error
	nest = func(open int) error {
		if open < admission.ExportViews {
			return m.ReadInstant(elsewhere, func(ringadmin.Instance) error { return nest(open + 1) })
		}
		for range exports {
			go func() { got <- n.Send("GET", "/v1/snapshot?prefix=", "") }()
		}
		require.ErrorIs(t, <-m.refusals, admission.ErrViewsInUse)
		require.Equal(t, http.StatusOK, n.Send("GET", "/v1/snapshot", "").Status, "a backup does not queue")
		return nil
	}
	require.NoError(t, nest(0))
	for range exports {
		require.Equal(t, http.StatusOK, (<-got).Status)
	}
}
