package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// under has the process use a share of a core until it changes its cores, and returns how long that
// took: a minute if it does not.
func (c *cores) under(share float64, every time.Duration) (took time.Duration) {
	for was := c.one; c.one == was && took < time.Minute; {
		took += every
		every = c.look(time.Duration(share*float64(every)), every, 0)
	}
	return min(took, time.Minute)
}

func TestCoresFollowTheLoad(t *testing.T) {
	var c cores
	require.Equal(t, time.Minute, c.under(0.37, farLook), "busy from the start")
	require.Equal(t, 1500*time.Millisecond, c.under(0.01, farLook))
	require.Equal(t, farLook, c.look(time.Millisecond, farLook, 0), "at rest it wakes with all else")
	require.Equal(t, farLook, c.under(1, farLook), "from rest to much work")

	require.Equal(t, 1500*time.Millisecond, c.under(0.3, farLook))
	require.Equal(t, time.Minute, c.under(0.37, closeLook), "no back and forth near a limit")
	require.Equal(t, time.Minute, c.under(0.05, closeLook))
	require.Equal(t, 2*closeLook, c.under(1, closeLook), "from little to much work")
}

// On a busy machine the process gets a small share only, however much it has to do.
func TestCoresWhenHeldUp(t *testing.T) {
	c := cores{one: true}
	require.Equal(t, closeLook, c.look(5*time.Millisecond, closeLook, time.Millisecond))
	require.True(t, c.one)
	c.look(5*time.Millisecond, closeLook, 10*time.Millisecond)
	require.False(t, c.one)
}

func TestCoresAfterABurst(t *testing.T) {
	c := cores{one: true}
	require.Equal(t, closeLook, c.look(burst, farLook, 0))
	require.Equal(t, 2*closeLook, c.under(1, closeLook))
}

func TestProcessorTimeGrows(t *testing.T) {
	before, known := processorTime()
	require.Eventually(t, func() bool {
		now, _ := processorTime()
		return !known || now > before
	}, 10*time.Second, time.Millisecond)
}
