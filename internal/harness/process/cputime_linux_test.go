package process

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCPUTime(t *testing.T) {
	before, err := CPUTime(os.Getpid())
	require.NoError(t, err)
	end := time.Now().Add(10 * time.Second)
	for after := before; after < before+time.Millisecond; {
		require.True(t, time.Now().Before(end), "CPU time does not advance")
		after, err = CPUTime(os.Getpid())
		require.NoError(t, err)
	}
	_, err = CPUTime(1 << 27)
	require.ErrorIs(t, err, syscall.EINVAL)
}
