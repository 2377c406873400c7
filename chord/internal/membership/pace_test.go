package membership

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Without a rate limit, copying sleeps after each batch unless the members are idle.
func TestPacerSleepsOnlyWhenBusy(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel() // so that any sleep returns an error
	p := newPacer(new(atomic.Int64))
	p.since = time.Now().Add(-time.Hour)
	require.NoError(t, p.spend(canceled, 1, true, 0))
	p.since = time.Now().Add(-time.Hour)
	require.ErrorIs(t, p.spend(canceled, 1, false, 0), context.Canceled)
	require.NoError(t, p.spend(canceled, 1, false, 2*time.Hour), "waiting for a distant member is not work")
}
