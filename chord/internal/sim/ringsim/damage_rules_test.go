package ringsim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// lostCell is a store that knows only the ballot of its cell.
type lostCell register.Ballot

func (c lostCell) Load(string) (register.Cell, error) {
	return register.Cell{Accepted: register.Ballot(c)}, register.ErrUnreadable
}

// drainShard makes a shard's writes durable, and returns the messages that it has sent.
func drainShard(s *register.Shard, now register.Now) (sent []register.Envelope) {
	for r := s.Ready(); !r.Empty(); r = s.Ready() {
		sent = append(sent, r.Messages...)
		for _, w := range r.Writes {
			s.Synced(now, w.Seq)
		}
	}
	return sent
}

// checkBlindRoundAfterSeal lets the owners a and c choose a fenced write. It reaches b too late for the seal of the next
// fence, so it is dead there. Then a loses its cell, and learns of the seal while its round has only the promise of b.
func checkBlindRoundAfterSeal() error {
	conf := &ring.Configuration{RingID: ring.RingID(strings.Repeat("0", 32)), Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: 3}}
	for _, name := range []string{"a", "b", "c"} {
		conf.New.Members = append(conf.New.Members, ring.Member{ID: ring.NodeID([]byte(name)), Name: name, Tokens: 8})
	}
	conf.Sort()
	placement := ring.NewPlacement(conf)
	owners := placement.Group("k")
	a, b, c := owners.Owner(0), owners.Owner(1), owners.Owner(2)

	start := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	cellAt := func(age time.Duration, data string) register.Cell {
		at := register.Ballot{Time: register.Timestamp(start.Add(-age)), Node: c}
		return register.Cell{Accepted: at, Value: register.Value{Live: true, Data: []byte(data), Lineage: []register.Past{{Write: at, Op: at}}}}
	}
	previous, chosen := cellAt(time.Minute, "previous"), cellAt(time.Second, "chosen")
	chosen.Value.Tags, chosen.Value.Undo = []register.Tag{{Fence: register.Fence{Key: "lock", Token: 1}}}, &previous

	now := register.Now{Wall: register.Timestamp(start)}
	shard := register.NewShard(register.Config{Self: a, Cells: lostCell(chosen.Accepted), Rand: rand.New(rand.NewPCG(1, 2))}, placement)
	shard.SetDisks(register.Disks{FullPeers: []ring.Node{b}}) // which makes the round wait for c
	shard.Rewrite(now, 1, "k", time.Minute)
	sent := drainShard(shard, now)
	i := slices.IndexFunc(sent, func(e register.Envelope) bool { return e.To == b && e.Msg.Kind == register.MsgPrepare })
	if i < 0 {
		return errors.New("the round has sent no Prepare")
	}
	promise := sent[i].Msg
	promise.Kind, promise.Cell = register.MsgPromise, chosen
	shard.Step(now, b, &promise)

	next := register.Attempt{Token: 2, Number: 1}
	shard.Fence(now, []register.FenceEntry{{Key: "lock", Try: next, Sealed: next, By: []ring.Node{a, c}}})
	now.Mono, _ = shard.Deadline()
	shard.Tick(now)
	for _, e := range drainShard(shard, now) {
		if e.Msg.Kind == register.MsgAccept {
			return fmt.Errorf("the round has proposed the value %q without the promise of c", e.Msg.Cell.Value.Data)
		}
	}
	return nil
}

func TestBlindRoundAfterSeal(t *testing.T) { require.NoError(t, checkBlindRoundAfterSeal()) }
