package diskspace

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const mib, gib = 1 << 20, 1 << 30

func TestLevel(t *testing.T) {
	for space, want := range map[Space]Level{
		{}:                      Ample,
		{50 * gib, 100 * gib}:   Ample,
		{14 * gib, 100 * gib}:   Low,
		{200 * gib, 2000 * gib}: Low,
		{2*gib + 1, 100 * gib}:  Scarce,
		{gib, 100 * gib}:        Full,
		{gib, 2000 * gib}:       Full,
		{gib - 1, 100 * gib}:    Critical,
		{400 * mib, gib}:        Ample,
		{300 * mib, gib}:        Scarce,
		{200 * mib, gib}:        Full,
		{1, mib}:                Critical,
	} {
		require.Equal(t, want, space.Level(), space)
	}
}

func TestUntil(t *testing.T) {
	space := Space{200 * mib, gib}
	require.Zero(t, space.Until(Full))
	require.EqualValues(t, 72*mib, space.Until(Critical))
}
