package strain

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// lanRing is a ring that gossips as on a real network, with a client for each member.
type lanRing struct {
	*suite.Ring
	apis []backend.Backend
}

// growth measures CPU time in rings of several sizes. First all rings run side
// by side, so that they see the same machine, and every member gets the same low
// rate of puts. Then each ring runs alone, with enough callers to saturate the
// machine.
func (b *bench) growth(ctx context.Context) error {
	err := b.withRings(ctx, b.ringSizes, nil, func(rings []lanRing) error {
		errs := make([]error, len(rings))
		var wg sync.WaitGroup
		for i, r := range rings {
			wg.Go(func() { errs[i] = b.measureCPU(ctx, r, 1, b.thinkTime, time.Duration(b.rounds)*b.duration) })
		}
		wg.Wait()
		return errors.Join(errs...)
	})
	for i := 0; err == nil && i < len(b.ringSizes); i++ {
		err = b.withRings(ctx, b.ringSizes[i:i+1], nil, func(rings []lanRing) error { return b.measureCPU(ctx, rings[0], 16, 0, b.duration) })
	}
	return err
}

// withRings starts a ring of each size, and calls f with those and the running ones.
func (b *bench) withRings(ctx context.Context, sizes []int, running []lanRing, f func([]lanRing) error) error {
	if len(sizes) == 0 {
		measure.Sleep(ctx, 2*b.duration) // let the gossip about the startup die down
		return f(running)
	}
	return b.withRing(ctx, cluster.Config{Members: sizes[0], Args: []string{"-profile", "lan"}}, func(ring *suite.Ring, apis []backend.Backend) error {
		return b.withRings(ctx, sizes[1:], append(running, lanRing{ring, apis}), f)
	})
}

// measureCPU measures a ring while it is idle and then under puts, for duration each.
func (b *bench) measureCPU(ctx context.Context, ring lanRing, callersPerMember int, thinkTime, duration time.Duration) error {
	size := len(ring.apis)
	idleCPU, idleErr := ring.CPUDuring(func() { measure.Sleep(ctx, duration) })
	idleCores := idleCPU.Seconds() / duration.Seconds()

	var puts atomic.Int64
	var r result
	start := time.Now()
	busyCPU, busyErr := ring.CPUDuring(func() {
		r = runCallers(ctx, duration, thinkTime, callersPerMember*size, ring.apis, func(ctx context.Context, api backend.Backend) error {
			puts.Add(1)
			return put(ctx, api)
		})
	})
	putSeconds := busyCPU.Seconds() - idleCores*time.Since(start).Seconds()
	b.report(r, "put, %d members, %d callers; idle member %.2f%% of a core, %.2f ms of extra CPU per put:",
		size, callersPerMember*size, 100*idleCores/float64(size), 1000*putSeconds/float64(puts.Load()))
	return errors.Join(idleErr, busyErr)
}
