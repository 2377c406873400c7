package agent

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// flood has many callers submit writes that each take perWrite. It returns how many were lost, and how long the callers took.
func flood(perWrite time.Duration) (lost int64, took time.Duration) {
	const callers, writesEach = 100, 3 * maxBacklog / 100
	var b backlog
	var refused atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for range callers {
		running.Go(func() {
			for range writesEach {
				b.awaitRoom()
				if b.submit(func() { <-time.After(perWrite) }) != nil {
					refused.Add(1)
				}
			}
		})
	}
	running.Wait()
	took = time.Since(began)
	<-b.drained
	return refused.Load(), took
}

func TestSlowLogLosesNothingUnderSteadyLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost, _ := flood(5 * time.Millisecond)
		require.Zero(t, lost)
	})
}

func TestTricklingLogDoesNotSetThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost, took := flood(time.Second)
		require.Positive(t, lost)
		require.Equal(t, maxPause, took)
	})
}

func TestNewcomersDoNotOvertakeAWaitingCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b backlog
		b.behind = true // No caller waits for its own write.
		for range maxBacklog / 2 {
			require.NoError(t, b.submit(func() { <-time.After(time.Millisecond) }))
		}
		var admitted atomic.Bool
		go func() {
			b.awaitRoom()
			admitted.Store(true)
		}()
		<-time.After(10 * time.Millisecond) // There is room again, but the step has not ended.
		b.awaitRoom()
		synctest.Wait()
		require.True(t, admitted.Load())
		<-b.drained
	})
}
