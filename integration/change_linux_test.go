package integration

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestPartitionDuringJoin partitions the network while a member joins, with the joiner and one other member
// in the minority. The majority must keep serving, and all members must form one ring after the partition
// heals.
func TestPartitionDuringJoin(t *testing.T) {
	r := startRing(t, withSlowSync(5, func(c *cluster.Config) { c.Proxied = true })...)
	keys := r.fill(heavyKeys, heavySize)
	l := r.startLoad()
	joiner := r.Members[5]
	minority, majority := []*cluster.Member{r.Members[4], joiner}, r.Members[:4]
	r.startAndAwaitPartialCopy(joiner)
	cut := l.Now()
	r.Network.Cut(minority, majority)
	_, err := cluster.WaitRing(r.ctx, majority, minority)
	r.must(err)
	over := l.Now()
	t.Logf("the majority has a final configuration %d ms after the partition", (over - cut).Milliseconds())
	r.Network.Heal()
	r.awaitFinal(r.Members...)
	report := l.Stop()
	r.requireWrites(report, cut, over, majority...)
	r.checkAt(report, r.Members)
	r.requireFilled(keys, heavySize, joiner)
	r.verify()
}

// TestFullDiskDuringJoin fills the disk of a joining member. The ring must abort the change without
// disturbing the other members, and the member must join once its disk has space.
func TestFullDiskDuringJoin(t *testing.T) {
	r := startRing(t, withSlowSync(3)...)
	keys := r.fill(heavyKeys, heavySize)
	l := r.startLoad()
	joiner := r.Members[3]
	r.startAndAwaitPartialCopy(joiner)
	full := l.Now()
	r.must(joiner.FillDisk(0))
	r.awaitFinal(r.Founders()...)
	over := l.Now()
	t.Logf("the change was aborted %d ms after the disk filled up", (over - full).Milliseconds())
	if joiner.Running() {
		r.must(joiner.Kill())
	}
	joiner.ExtraArgs = fastSync
	r.must(joiner.Start())
	r.awaitFinal(r.Members[:4]...)
	report := l.Stop()
	r.requireWrites(report, full, over, r.Founders()...)
	r.checkAt(report, r.Members[:4])
	r.requireFilled(keys, heavySize, joiner)
	r.verify()
}
