package reshape

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// changeTimeout bounds one recovery, or one join and the leave after it.
	changeTimeout = 15 * time.Minute
	// verifyTimeout bounds the check that all keys have been copied.
	verifyTimeout = time.Minute
	// pollInterval is how often the progress of a ring change is checked.
	pollInterval = 50 * time.Millisecond
	// unlimitedRate is a sync rate, in bytes per second, that is never reached.
	unlimitedRate = 1 << 30
)

// ringChange describes a ring change that added a member.
type ringChange struct {
	// duration runs until the configuration is final. copyTime runs until the
	// new member reports that it has all keys.
	duration, copyTime time.Duration
	// keys and bytes are the largest progress that the new member reported.
	keys, bytes uint64
}

// joinResult holds the measurements of one join.
type joinResult struct {
	ringChange
	syncRate       string
	before, during *latencies
}

// measureJoin has the last member join at a sync rate and leave again. It
// measures client latency before and during the join.
func (b *bench) measureJoin(ctx context.Context, syncRate string) (_ *joinResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	result := &joinResult{syncRate: syncRate}
	joiner := b.ring.Members[members]
	switch syncRate {
	case "":
		result.syncRate, joiner.ExtraArgs = "default", nil
	case "unlimited":
		joiner.ExtraArgs = []string{"-sync-rate", fmt.Sprint(unlimitedRate)}
	default:
		joiner.ExtraArgs = []string{"-sync-rate", syncRate}
	}

	clients := b.startClients(ctx)
	defer func() { err = errors.Join(err, clients.stop()) }()
	measure.Sleep(ctx, b.settleTime)
	result.before = clients.takeLatencies()
	if result.ringChange, err = b.addMember(ctx, joiner, func() { clients.takeLatencies() }); err != nil {
		return nil, err
	}
	result.during = clients.takeLatencies()

	if _, err := cluster.WaitRing(ctx, b.ring.Members, nil); err != nil {
		return nil, err
	}
	if err := b.waitInSync(ctx, joiner); err != nil {
		return nil, err
	}
	if err := joiner.Leave(ctx); err != nil {
		return nil, err
	}
	_, err = cluster.WaitRing(ctx, b.ring.Founders(), nil)
	return result, err
}

// addMember starts a member with an empty data directory and follows the ring
// change that adds it. The startup of the process is not measured: addMember
// calls onChangeStart when the epoch first advances.
func (b *bench) addMember(ctx context.Context, joiner *cluster.Member, onChangeStart func()) (c ringChange, err error) {
	before, err := b.ring.Members[0].Ring(ctx)
	if err != nil {
		return c, err
	}
	if err := joiner.Start(); err != nil {
		return c, err
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var start time.Time
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return c, ctx.Err()
		}
		now, err := b.ring.Members[0].Ring(ctx)
		if err != nil {
			return c, err
		}
		if start.IsZero() && now.Epoch > before.Epoch {
			start = time.Now()
			onChangeStart()
		}
		copied := !now.Joint
		for _, m := range now.Members {
			if m.Name == joiner.Name && m.Sync != nil {
				c.keys, c.bytes = max(c.keys, m.Sync.Keys), max(c.bytes, m.Sync.Bytes)
				copied = copied || m.Sync.Done == 1
			}
		}
		if !start.IsZero() && copied && c.copyTime == 0 {
			c.copyTime = time.Since(start)
		}
		if !start.IsZero() && !now.Joint {
			c.duration = time.Since(start)
			return c, nil
		}
	}
}

// waitInSync has m verify the ring until every owner has its copy of every key.
func (b *bench) waitInSync(ctx context.Context, m *cluster.Member) error {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	return process.Wait(ctx, "all copies to be in sync", func(ctx context.Context) error {
		page, err := m.Verify(ctx, false)
		switch {
		case err != nil:
			return err
		case page.Keys < b.keys:
			return fmt.Errorf("found %d of %d keys", page.Keys, b.keys)
		case len(page.Problems) > 0 || len(page.Silent) > 0:
			return fmt.Errorf("%d of %d keys are out of sync: %+v; unresponsive members: %v", len(page.Problems), page.Keys, page.Problems, page.Silent)
		}
		return nil
	})
}

// joinTable returns a table with a row for the reads and one for the writes of
// each join.
func joinTable(joins []*joinResult) measure.Table {
	table := measure.Table{{
		"sync rate", "join s", "MiB/s", "keys/s", "operation", "p50 ms before", "p50 ms during",
		"p99 ms before", "p99 ms during", "p99 ratio", "max ms", "operations",
	}}
	ms := func(d time.Duration) string { return measure.Number(measure.Millis(d)) }
	for _, j := range joins {
		perSecond := func(n uint64) float64 { return float64(n) / j.duration.Seconds() }
		addRow := func(operation string, before, during *measure.Histogram) {
			table.Add(j.syncRate, measure.Number(j.duration.Seconds()), measure.Number(perSecond(j.bytes)/(1<<20)), measure.Number(perSecond(j.keys)),
				operation, ms(before.Percentile(50)), ms(during.Percentile(50)), ms(before.Percentile(99)), ms(during.Percentile(99)),
				measure.Number(float64(during.Percentile(99))/float64(before.Percentile(99))), ms(during.Max()),
				fmt.Sprintf("%d and %d", before.Count(), during.Count()))
		}
		addRow("read", &j.before.reads, &j.during.reads)
		addRow("write", &j.before.writes, &j.during.writes)
	}
	return table
}
