package plugin_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

func TestReconfigure(t *testing.T) {
	c := open(t, map[string]string{"admin": "true"})
	ctx := context.Background() // The test plugin answers only calls without a deadline.
	require.NoError(t, c.Leave(ctx))

	report, err := c.Remove(ctx, ringadmin.RemoveRequest{Names: []string{"b", "c\xff"}, Confirm: true})
	require.NoError(t, err)
	want := &ringadmin.RemoveReport{Epoch: 1<<64 - 1, Survivors: []string{"false true"}, AtRisk: 0.5, Missing: []string{"b", "c\ufffd"}}
	require.Equal(t, want, report)
	report, err = c.Remove(ctx, ringadmin.RemoveRequest{Names: []string{"b"}, Force: true})
	require.NoError(t, err)
	require.Equal(t, []string{"true false"}, report.Survivors)
	_, err = c.Remove(ctx, ringadmin.RemoveRequest{Names: []string{"c\xff"}})
	require.Equal(t, &backend.Error{Code: backend.Invalid, Message: `there is no member ["c\xff"]`}, err)

	page, err := c.Verify(ctx, ringadmin.VerifyQuery{After: "a\x00&", Limit: 7, Repair: true})
	require.NoError(t, err)
	require.Equal(t, &ringadmin.VerifyPage{Keys: 7, More: true, Next: "<a\x00&>", Problems: []ringadmin.KeyProblem{{Key: "k", Missing: []string{"b"}, Copies: 1, Owners: 2}}}, page)
}

// A timed-out change has an unknown outcome, whereas a timed-out comparison changed nothing.
func TestReconfigureTimeout(t *testing.T) {
	c := open(t, map[string]string{"admin": "true"})
	for _, test := range []struct {
		call func(context.Context) error
		want backend.Code
	}{
		{c.Leave, backend.UnknownOutcome},
		{func(ctx context.Context) error {
			_, err := c.Verify(ctx, ringadmin.VerifyQuery{Repair: true})
			return err
		}, backend.UnknownOutcome},
		{func(ctx context.Context) error { _, err := c.Verify(ctx, ringadmin.VerifyQuery{}); return err }, backend.NoQuorum},
	} {
		err := test.call(within(t, 20*time.Millisecond))
		require.Equal(t, test.want, backend.CodeOf(err), "%v", err)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
}

// A plugin without an admin interface says so.
func TestReconfigureWithoutAdmin(t *testing.T) {
	c := open(t, nil)
	require.ErrorContains(t, c.Leave(t.Context()), `does not have the capability "admin"`)
	_, err := c.Remove(t.Context(), ringadmin.RemoveRequest{Names: []string{"b"}})
	require.ErrorIs(t, err, backend.ErrInvalid)
	_, err = c.Verify(t.Context(), ringadmin.VerifyQuery{})
	require.ErrorIs(t, err, backend.ErrInvalid)
}
