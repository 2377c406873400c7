package command

import (
	"bytes"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

func TestCommandFindsAMemberOnTheDiskOfItsBackup(t *testing.T) {
	const total = 10 << 30
	target := t.TempDir()
	unseen := filepath.Join(target, "elsewhere")
	for name, tc := range map[string]struct {
		ring *restoredRing
		want bool
	}{
		"a directory of its choice": {&restoredRing{status: ringadmin.Status{DataDir: t.TempDir()}}, true},
		"a path in its container":   {&restoredRing{status: ringadmin.Status{DataDir: unseen, DiskTotal: total}}, true},
		"another disk":              {&restoredRing{status: ringadmin.Status{DataDir: unseen, DiskTotal: 2 * total}}, false},
		"in memory":                 {&restoredRing{status: ringadmin.Status{DiskTotal: total}}, false},
		"the token may not ask":     {&restoredRing{statusErr: injected(backend.Unauthorized)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			store := memory.New(backend.DefaultLimits())
			handler := httpapi.New(httpapi.Config{Backend: store, Admin: &restoredAdmin{ring: tc.ring}})
			server := httptest.NewServer(handler)
			defer func() {
				server.Close()
				require.NoError(t, handler.Close())
				require.NoError(t, store.Close())
			}()
			s := &streams{ctx: t.Context(), stderr: &bytes.Buffer{}, environ: []string{"CHORD_DATA_DIR=" + unseen}}
			a := newCommand(s, "snapshot save", "", "").snapshotFlags()
			a.addr = server.URL
			require.Equal(t, tc.want, a.hasMemberOnDisk(t.Context(), target, total))
		})
	}
}
