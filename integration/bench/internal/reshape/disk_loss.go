package reshape

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// measureDiskLosses repeatedly restarts a member without its data, and prints
// how long the member takes to copy all keys.
func (b *bench) measureDiskLosses(ctx context.Context) error {
	var seconds []float64
	for range b.diskLosses {
		c, err := b.loseDisk(ctx)
		if err != nil {
			return err
		}
		seconds = append(seconds, c.copyTime.Seconds())
	}
	if len(seconds) == 0 {
		return nil
	}
	median, size := measure.Median(seconds), b.keys*(len(key(0))+b.valueSize)
	fmt.Fprintf(b.out, "recovery from a lost disk takes %.1f to %.1f s; the median of %d is %.1f s, or %.0f MB/s\n",
		slices.Min(seconds), slices.Max(seconds), len(seconds), median, float64(size)/median/1e6)
	return nil
}

func (b *bench) loseDisk(ctx context.Context) (c ringChange, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	// The members are still busy with background work from the earlier writes
	// and verification.
	measure.Sleep(ctx, b.settleTime)
	victim := b.ring.Members[members-1]
	if err := errors.Join(ctx.Err(), victim.Kill(), victim.Wipe()); err != nil {
		return c, err
	}
	if c, err = b.addMember(ctx, victim, func() {}); err != nil {
		return c, err
	}
	if _, err := cluster.WaitRing(ctx, b.ring.Founders(), nil); err != nil {
		return c, err
	}
	return c, b.waitInSync(ctx, victim)
}
