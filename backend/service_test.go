package backend_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/hostload"
)

// Modify, Follow and Lead go on while requests and answers are lost, and through partitions that outlast the change log.
// The last host uses the in-memory store directly.
func TestServiceInMemory(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runService(t, seed) })
		})
	}
}

func runService(t *testing.T, seed uint64) {
	const usualLoss = 0.005
	store := newStore(t)
	store.SetChangeLogSize(20)
	load := hostload.New(t)
	links := []*link{newLink(t, store, 2*seed), newLink(t, store, 2*seed+1)}
	var hosts []*hostload.Host
	for i, l := range links {
		l.setLoss(usualLoss)
		hosts = append(hosts, load.Start(fmt.Sprint("linked-", i), l))
	}
	load.AwaitProgress(hosts...)
	hosts = append(hosts, load.Start("direct", store))

	for range 3 {
		leader := load.Leader(nil)
		if i := slices.Index(hosts, leader); i < len(links) {
			links[i].setLoss(1)
			<-time.After(4 * time.Second)
			load.Leader(leader)
			links[i].setLoss(usualLoss)
		} else {
			leader.Stop()
			load.Leader(leader)
			hosts[i] = load.Start("direct", store)
		}
		load.AwaitProgress(hosts...)
	}
	for _, l := range links {
		l.setLoss(0)
	}
	load.Check(store)
}
