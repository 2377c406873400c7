package ringsim

import (
	"testing"
	"time"
)

// longRun runs seeds from first on until one fails or the test is stopped. It logs its progress about once
// a minute.
func longRun(t *testing.T, first uint64) {
	t.Helper()
	const batch = 200
	var total Stats
	began, lastLog := time.Now(), time.Now()
	for n := first; !t.Failed(); n += batch {
		total.Add(runEach(t, n, batch, runSeed))
		if time.Since(lastLog) > time.Minute || t.Failed() {
			lastLog = time.Now()
			t.Logf("%d seeds from %d on in %v: %+v", n+batch-first, first, time.Since(began).Round(time.Second), total)
		}
	}
}
