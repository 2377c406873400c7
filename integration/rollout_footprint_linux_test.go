package integration

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// allowedGrowth is how far a figure's peak in the last third of a run may exceed its earlier peak. Steady growth from nothing
// gives 1.5.
const allowedGrowth = 1.2

// A footprint holds figures that must not grow with the number of rollouts. Each is the largest of any copy.
type footprint map[string]int64

func (f footprint) raise(name string, n int64) { f[name] = max(f[name], n) }

func (d *deployment) measure() footprint {
	f := footprint{}
	for _, p := range d.serving() {
		d.measureCopy(f, p)
	}
	store := d.store(d.anyServing)
	defer store.Close()
	for page := (&ringadmin.VerifyPage{More: true}); page.More; {
		var err error
		page, err = store.Verify(d.t.Context(), ringadmin.VerifyQuery{After: page.Next})
		require.NoError(d.t, err)
		f["records, with those of deleted keys"] += int64(page.Keys)
	}
	ring, err := store.Ring(d.t.Context())
	require.NoError(d.t, err)
	d.t.Logf("epoch %d: %v", ring.Epoch, f)
	return f
}

func (d *deployment) measureCopy(f footprint, p *pod) {
	plugins, err := process.Children(p.PID())
	require.NoError(d.t, err)
	require.Len(d.t, plugins, 1)
	for name, pid := range map[string]int{"KiB of a host's memory": p.PID(), "KiB of a plugin's memory": plugins[0]} {
		size, err := process.Memory(pid)
		require.NoError(d.t, err)
		f.raise(name, size>>10)
	}
	store := d.store(func() *pod { return p })
	defer store.Close()
	status, err := store.Status(d.t.Context())
	require.NoError(d.t, err)
	f.raise("KiB on disk", int64(status.DiskBytes>>10))
	nodes, err := store.Members(d.t.Context())
	require.NoError(d.t, err)
	f.raise("known nodes", int64(len(nodes)))
}

// requireLevel fails if a figure still grows at the end of a run.
func requireLevel(t *testing.T, run []footprint) {
	thirds := [3]footprint{{}, {}, {}}
	for i, f := range run {
		for name, n := range f {
			thirds[3*i/len(run)].raise(name, n)
		}
	}
	for name, last := range thirds[2] {
		t.Logf("%s, at most, in each third: %d, %d, %d", name, thirds[0][name], thirds[1][name], last)
		assert.LessOrEqual(t, float64(last), allowedGrowth*float64(max(thirds[0][name], thirds[1][name])), name)
	}
}
