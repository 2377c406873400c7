//go:build linux || darwin

package diskspace

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSharesSpaceWith(t *testing.T) {
	data := volume{device: 1, kind: 1, free: 10 << 30}
	for name, c := range map[string]struct {
		other volume
		want  bool
	}{
		"the same file system, under writes": {volume{device: 1, kind: 1, free: 9 << 30}, true},
		"a subvolume":                        {volume{device: 2, kind: 1, free: 10<<30 + 4096}, true},
		"another disk":                       {volume{device: 2, kind: 1, free: 9 << 30}, false},
		"a network share":                    {volume{device: 2, kind: 2, free: 10 << 30}, false},
	} {
		require.Equal(t, c.want, data.sharesSpaceWith(c.other), name)
		require.Equal(t, c.want, c.other.sharesSpaceWith(data), name)
	}
}
