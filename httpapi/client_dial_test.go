package httpapi

import (
	"io/fs"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

func TestDialWaitsOnlyForTheStart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	d := newDialer(path, time.Hour)
	// The dialer asks for the deadline before its first attempt, and after each failure.
	var l net.Listener
	deadline, asked := d.startDeadline, 0
	d.startDeadline = func() time.Time {
		if asked++; asked == 3 {
			var err error
			l, err = unixsock.Listen(path)
			require.NoError(t, err)
		}
		return deadline()
	}
	conn, err := d.dial(t.Context(), "", "")
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.NoError(t, l.Close())

	_, err = d.dial(t.Context(), "", "")
	require.ErrorIs(t, err, fs.ErrNotExist, "an agent that has answered before is not starting")
}
