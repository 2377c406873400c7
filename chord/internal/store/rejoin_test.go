package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestRejoinState checks that the rejoin record stays the same across restarts, until the member is admitted
// or a build that does not maintain the record has run.
func TestRejoinState(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, small(fs))
	restart := func(want RejoinState) {
		t.Helper()
		require.NoError(t, s.Close())
		s = mustOpen(t, small(fs))
		require.Equal(t, want, s.RejoinState())
	}
	require.NoError(t, s.MarkAdmitted())
	require.NoError(t, commit(t, s, 1, register.Write{Mark: &register.Mark{HighWater: 10}}))
	restart(RejoinState{Boot: 2, Marks: 10 + 1}) // the mark and the batch; see Progress
	require.NoError(t, commit(t, s, 1, register.Write{Mark: &register.Mark{HighWater: 20}}))
	restart(RejoinState{Boot: 2, Marks: 10 + 1})
	restart(RejoinState{Boot: 2, Marks: 10 + 1})
	require.NoError(t, s.MarkAdmitted())
	restart(RejoinState{Boot: 5, Marks: 20 + 2})

	s.identity.Boot++ // a start by a build that does not maintain the record
	require.NoError(t, s.db.Set(identityKey, encodeIdentity(s.identity), nil))
	restart(RejoinState{Boot: 7, Marks: 20 + 2})
	require.NoError(t, s.db.Set(returningKey, []byte("?"), nil))
	require.NoError(t, s.Close())
	_, err := Open(small(fs))
	require.ErrorIs(t, err, ErrDamaged)
}
