package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAlarmRingsAfterWork(t *testing.T) {
	rings, set := newAlarm()
	before, _ := processorTime()
	set(closeLook)
	for len(rings) == 0 {
		now, _ := processorTime()
		require.Less(t, now-before, 30*time.Second, "it does not ring")
	}
}
