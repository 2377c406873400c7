package mirror

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// A view answers like a backend, wherever its entries are, and keeps doing so after later changes.
func TestViewsAgainstAModel(t *testing.T) {
	ctx, random, dir := t.Context(), rand.New(rand.NewPCG(1, 1)), t.TempDir()
	model := memory.New(backend.DefaultLimits())
	defer model.Close()
	s, err := openScratch(dir, 1<<20, hclog.NewNullLogger())
	require.NoError(t, err)
	name := func(parts int) (name string) {
		for range parts {
			name += []string{"a", "b", "a/", "é/"}[random.IntN(4)]
		}
		return name
	}
	view := newView(nil)
	var checks []func()
	for step := range 3000 {
		key := name(1 + random.IntN(3))
		if random.IntN(2) == 0 {
			err = model.Delete(ctx, key, backend.DeleteOptions{})
		} else {
			_, err = model.Put(ctx, key, fmt.Append(nil, step), backend.PutOptions{Flags: random.Uint64()})
		}
		require.NoError(t, err)
		e, err := model.Get(ctx, key, backend.GetOptions{})
		require.NoError(t, err)
		if view = view.With(Set(key, e)); step > 1000 && step%100 == 0 {
			base, err := s.store(ctx, view)
			require.NoError(t, err)
			view = newView(base)
		}

		at, key := view, name(1+random.IntN(3))
		q := backend.ListQuery{Prefix: name(random.IntN(3)), After: name(random.IntN(3)), Separator: "/"[:random.IntN(2)], Limit: random.IntN(5), Values: true}
		wantEntry, err := model.Get(ctx, key, backend.GetOptions{})
		require.NoError(t, err)
		want, err := model.List(ctx, q)
		require.NoError(t, err)
		checks = append(checks, func() {
			e, err := at.Get(key)
			require.NoError(t, err)
			require.Equal(t, wantEntry, e)
			got, err := at.List(q)
			require.NoError(t, err)
			require.Equal(t, append([]backend.ListItem(nil), want.Items...), got.Items, "step %d: %+v", step, q)
			require.Equal(t, want.More, got.More)
		})
	}
	for _, check := range checks {
		check()
	}
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, files, "a process that is killed leaves nothing behind")
	s.close()
	_, err = view.List(backend.ListQuery{})
	require.ErrorIs(t, err, backend.ErrInternal)
}
