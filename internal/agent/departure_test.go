package agent

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStartAfterDeparture(t *testing.T) {
	left := departure{path: filepath.Join(t.TempDir(), "marker"), Rejoin: "1", Seeds: []string{"a", "b"}}
	for name, c := range map[string]struct {
		start departure
		want  error
	}{
		"unchanged":         {left, ErrLeft},
		"no settings":       {departure{}, ErrLeft},
		"one seed replaced": {departure{Seeds: []string{"b", "c"}}, ErrLeft},
		"another ring":      {departure{Seeds: []string{"c"}}, nil},
		"new label":         {departure{Rejoin: "2", Seeds: left.Seeds}, nil},
	} {
		require.NoError(t, left.record())
		c.start.path = left.path
		require.ErrorIs(t, c.start.admit(), c.want, name)
		require.ErrorIs(t, left.admit(), c.want, "%s, and then the old settings", name)
	}
}
