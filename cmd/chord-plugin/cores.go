package main

import (
	"os"
	"runtime"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/beat"
)

// An operation goes from goroutine to goroutine, and where a core is free Go wakes another thread
// at each of these steps. That takes longer than the step. So the process runs its goroutines on
// one core while it has little to do, and on all when they would wait for each other there.
const (
	// It takes all cores when it uses busyShare of one, or when a timer is heldUp: some goroutine
	// runs on and on, and requests wait behind it.
	busyShare = 0.4
	heldUp    = 6 * time.Millisecond
	// It goes back to one after calmLooks looks in a row at which it used less than calmShare.
	calmShare = 0.35
	calmLooks = 3
	// It looks each closeLook while it uses more than restShare of its one core, else each farLook.
	closeLook, farLook = 25 * time.Millisecond, 500 * time.Millisecond
	restShare          = 0.03
	// shareTime is the time over which the share is averaged, at least.
	shareTime = 100 * time.Millisecond
)

// cores decides on how many cores the process runs. The zero value is on all.
type cores struct {
	one   bool
	share float64 // of a core that it uses
	calm  int     // looks in a row
}

// look takes the processor time that was used since the last look, how long that is ago, and how
// late this one is. It returns how often to look from now on.
func (c *cores) look(used, within, late time.Duration) time.Duration {
	c.share += (float64(used) - c.share*float64(within)) / float64(max(within, shareTime))
	switch {
	case c.one:
		c.one = c.share < busyShare && late < heldUp
	case c.share >= calmShare:
		c.calm = 0
	default:
		c.calm = (c.calm + 1) % calmLooks
		c.one = c.calm == 0
	}
	if c.one && c.share > restShare {
		return closeLook
	}
	return farLook
}

// fitCores does as cores decides until the process ends, unless the environment names a number.
func fitCores() {
	used, known := processorTime()
	if !known || os.Getenv("GOMAXPROCS") != "" {
		return
	}
	var c cores
	for every := farLook; ; {
		last, before, wasOne := time.Now(), used, c.one
		wait := beat.Until(every)
		time.Sleep(wait)
		within := time.Since(last)
		used, _ = processorTime()
		every = c.look(used-before, within, within-wait)
		if c.one && !wasOne {
			runtime.GOMAXPROCS(1)
		} else if wasOne && !c.one {
			runtime.SetDefaultGOMAXPROCS()
		}
	}
}
