package ringsim

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestRestores runs restores that overtake each other while hosts write. To rerun a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestRestores -seed N -seeds 1
func TestRestores(t *testing.T) {
	count := max(*seeds/5, 1)
	total := runSeeds(t, *seed, count, restoreOptions)
	t.Logf("%d seeds: %+v", count, total)
	if n := int(count); n >= 50 && (total.Restores < n/2 || total.Overtaken < n/2 || total.Fences < n/2 || total.Operations < 10*n) {
		t.Errorf("too little happened in %d seeds", n)
	}
	if total.Undecided*100 >= 3*max(int(count), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, count)
	}
}

// restoreOptions returns the options for seed n of TestRestores. Every third seed also changes the members.
func restoreOptions(n uint64) Options {
	return Options{Seed: n, Duration: 10 * time.Second, Restores: true, Reconfigure: n%3 == 0, Repair: n%2 == 0, Forget: n%4 == 0}
}

func TestForwardedWriteEndsWithItsTerm(t *testing.T) {
	if err := checkForwardIntoRestore(); err != nil {
		t.Error(err)
	}
}

// checkForwardIntoRestore checks that the node to which a write was forwarded does not apply it once a
// restore has begun. Random runs rarely start a restore within the window of such a write.
func checkForwardIntoRestore() error {
	conf := configuration(1, 3)
	serving := ring.NewPlacement(conf)
	group := serving.Group("k")
	owners := group.Owners()
	now := register.Now{Wall: register.Timestamp(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))}
	shards, disks := map[ring.Node]*register.Shard{}, map[ring.Node]*scriptNode{}
	for _, id := range owners {
		disks[id] = &scriptNode{cells: map[string]register.Cell{}}
		shards[id] = register.NewShard(register.Config{Self: id, Cells: disks[id], Rand: rand.New(rand.NewPCG(1, uint64(id)))}, serving)
	}
	// exchange runs the shards and reports whether one of them received a forwarded write.
	exchange := func(forwardsOnly bool) (forwarded bool) {
		for range 20 {
			for _, id := range owners {
				ready := shards[id].Ready()
				for _, w := range ready.Writes {
					disks[id].cells[w.Key] = w.Cell
					shards[id].Synced(now, w.Seq)
				}
				for _, env := range ready.Messages {
					if forward := env.Msg.Kind == register.MsgForward; forward || !forwardsOnly {
						shards[env.To].Step(now, id, &env.Msg)
						forwarded = forwarded || forward
					}
				}
			}
		}
		return forwarded
	}
	origin := register.NewShard(register.Config{Self: 77}, serving) // a client, because an owner proposes by itself
	shards[77], disks[77], owners = origin, &scriptNode{}, append(owners, 77)
	origin.SubmitIn(now, 1, origin.Term(), "k", register.Change{Kind: register.Put, Data: encodeData(1)}, 0)
	if !exchange(true) {
		return errors.New("the write was not forwarded")
	}
	for _, id := range owners {
		shards[id].Reconfigure(now, ring.NewPlacement(conf.Restore("a restore")))
	}
	exchange(false)
	for _, id := range owners {
		if disks[id].cells["k"].Value.Live {
			return errors.New("a forwarded write was accepted during a restore")
		}
	}
	return nil
}
