package httpapi

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
)

// zonedStore is a backend in which one change waits for confirmation.
type zonedStore struct {
	*apitest.Recorder
	report ringadmin.ZoneReport
}

func (s *zonedStore) Zones(context.Context) (*ringadmin.ZoneReport, error) { return &s.report, nil }

func (s *zonedStore) ConfirmZones(_ context.Context, id string) (uint64, error) {
	if id != s.report.Unconfirmed.ID {
		return 0, backend.Errorf(backend.Conflict, "", "another change is waiting")
	}
	return 8, nil
}

func TestConfirmZonesNeedsOperatorWrite(t *testing.T) {
	zones := []ringadmin.ZoneMembers{{Name: "a", Members: []string{"m1", "m2"}}}
	report := ringadmin.ZoneReport{Zones: zones, Copies: 5, Pending: []string{"note"}, Unconfirmed: &ringadmin.ZoneChange{
		ID: "1a2b3c4d", Joins: []string{"m3"}, Moves: []ringadmin.ZoneMove{{Member: "m1", From: "a", To: "b"}}, Zones: zones, CopiesBefore: 5, CopiesAfter: 3, Message: "why",
	}}
	n, root, changes := serveWithACLs(t, func(cfg *Config) { cfg.Backend = &zonedStore{cfg.Backend.(*apitest.Recorder), report} })
	client := func(name, rules string) *Client {
		c, err := NewClient(ClientConfig{Addr: n.URL, Token: n.TokenFor(root, name, rules)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return c
	}
	ctx := t.Context()
	reader, operator := client("reader", `agent_prefix "" { policy = "read" }`+"\n"+`operator = "read"`), client("operator", `operator = "write"`)

	got, err := reader.Zones(ctx)
	require.NoError(t, err)
	require.Equal(t, &report, got)
	_, err = reader.ConfirmZones(ctx, "1a2b3c4d")
	require.Equal(t, backend.Unauthorized, backend.CodeOf(err), "%v", err)

	_, err = operator.ConfirmZones(ctx, "")
	require.ErrorIs(t, err, backend.ErrInvalid)
	_, err = operator.ConfirmZones(ctx, "ffffffff")
	require.Equal(t, backend.Conflict, backend.CodeOf(err), "%v", err)
	epoch, err := operator.ConfirmZones(ctx, "1a2b3c4d")
	require.NoError(t, err)
	require.EqualValues(t, 8, epoch)
	logged := changes()
	last := logged[len(logged)-1]
	require.Equal(t, []string{"POST /v1/ring/zones/confirm", "1a2b3c4d", ""}, []string{last.What, last.Object, last.Error})
}

func TestZonesNeedAZoneAdmin(t *testing.T) {
	_, err := serve(t, nil).client().Zones(t.Context())
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.ErrorContains(t, err, "has no zones")
}
