package acl

import (
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func cursorResolver(t *testing.T, r *ring) *Resolver {
	res := New(r, "", testDatacenter)
	t.Cleanup(res.Close)
	return res
}

func TestSealedCursorsOfEveryLength(t *testing.T) {
	res := cursorResolver(t, newRing(t))
	sizes := map[int]bool{}
	for n := 1; n < 3*cursorBlock; n++ {
		cursor := backend.Cursor(strings.Repeat("c-9_AA", n)[:n])
		sealed, err := res.SealCursor(t.Context(), cursor)
		require.NoError(t, err)
		require.Regexp(t, "^[a-z][A-Za-z0-9_-]*$", sealed)
		sizes[len(sealed)] = true
		opened, err := res.OpenCursor(t.Context(), sealed)
		require.NoError(t, err)
		require.Equal(t, cursor, opened)
	}
	require.Len(t, sizes, 3)
	_, err := res.SealCursor(t.Context(), backend.Cursor(strings.Repeat("c", backend.MaxCursorSize)))
	require.ErrorIs(t, err, backend.ErrTooLarge)
}

func TestAnyDamageToASealedCursorIsDetected(t *testing.T) {
	res := cursorResolver(t, newRing(t))
	sealed, err := res.SealCursor(t.Context(), "cursor")
	require.NoError(t, err)
	for i := len(sealedPrefix); i < len(sealed); i++ {
		other := backend.Cursor("A")
		if sealed[i] == 'A' {
			other = "B"
		}
		for _, damaged := range []backend.Cursor{sealed[:i], sealed[:i] + other + sealed[i+1:], sealed[:i] + "!" + sealed[i:]} {
			_, err := res.OpenCursor(t.Context(), damaged)
			require.ErrorIs(t, err, backend.ErrInvalid, damaged)
		}
	}
}

func TestAgentsAgreeOnTheCursorKey(t *testing.T) {
	r := newRing(t)
	sealed := make([]backend.Cursor, 8)
	var wg sync.WaitGroup
	for i := range sealed {
		res := cursorResolver(t, r)
		wg.Go(func() {
			var err error
			sealed[i], err = res.SealCursor(t.Context(), "cursor")
			assert.NoError(t, err)
		})
	}
	wg.Wait()

	res := cursorResolver(t, r)
	r.down.Store(true)
	_, err := res.OpenCursor(t.Context(), sealed[0])
	require.ErrorIs(t, err, backend.ErrNoQuorum, "an outage must not look like a damaged cursor")
	r.down.Store(false)
	for _, cursor := range sealed {
		opened, err := res.OpenCursor(t.Context(), cursor)
		require.NoError(t, err)
		require.EqualValues(t, "cursor", opened)
	}
	rights, err := res.Resolve(t.Context(), "")
	require.NoError(t, err)
	require.Same(t, Unrestricted, rights, "the key's record does not enable ACLs")
}
