package ringsim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestChecks directly checks situations that random runs reach too rarely. TestMutations runs the same
// checks with the relevant rule disabled.

func TestChecks(t *testing.T) {
	for _, check := range []func() error{checkPartialWriteAtCut, checkNoCutDuringRestore, checkForceCatchesUp, checkEndAwaitsOld, checkUncertainAfterSeal, checkCopySettlesDead} {
		if err := check(); err != nil {
			t.Error(err)
		}
	}
}

// configuration returns a final configuration with the given number of members.
func configuration(epoch uint64, members int) *ring.Configuration {
	conf := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: epoch, Level: ring.Level, New: ring.Side{Replicas: 3}}
	for i := range members {
		conf.New.Members = append(conf.New.Members, ring.Member{ID: ring.NodeID(fmt.Append(nil, i)), Name: fmt.Sprint(i), Tokens: 1})
	}
	conf.Sort()
	return conf
}

// laggingMember is a member that has not heard of the most recent join.
type laggingMember struct {
	reconfig.Forcer
	conf *ring.Configuration
}

func (l *laggingMember) Current() *ring.Configuration { return l.conf }

func (l *laggingMember) Ahead() (ids []ring.ID) {
	if newest := configuration(2, 3); l.conf.Epoch < newest.Epoch {
		ids = append(ids, newest.New.Members[0].ID)
	}
	return ids
}

func (l *laggingMember) CatchUp(ring.ID) error {
	l.conf = configuration(2, 3)
	return nil
}

// checkForceCatchesUp checks that forcing the ring on a lagging member keeps the member that joined last.
func checkForceCatchesUp() error {
	l := &laggingMember{conf: configuration(1, 2)}
	if err := reconfig.CatchUpBeforeForce(l); err != nil {
		return err
	}
	if left := l.conf.Force(nil).New.Members; len(left) != 3 {
		return fmt.Errorf("a ring of 3 continues with %d members", len(left))
	}
	return nil
}

// shrinkingRing is a ring whose remaining members have copied their keys, while those that leave still report
// the previous epoch.
type shrinkingRing struct {
	reconfig.Ring
	joint *ring.Configuration
}

var errEndProposed = errors.New("a change ends while a quorum of Old is in the previous epoch")

func (r shrinkingRing) Current() *ring.Configuration { return r.joint }
func (shrinkingRing) Now() time.Time                 { return time.Unix(1, 0) }
func (shrinkingRing) Alive() map[ring.ID]bool        { return nil }
func (shrinkingRing) Zones() map[ring.ID]string      { return nil }
func (shrinkingRing) Rank(*ring.Configuration) int   { return 0 }

func (shrinkingRing) PollProgress(conf *ring.Configuration) map[ring.ID]reconfig.MemberProgress {
	answers := map[ring.ID]reconfig.MemberProgress{}
	for _, m := range conf.Old.Members {
		answers[m.ID] = reconfig.MemberProgress{Epoch: conf.Epoch - 1}
	}
	for _, m := range conf.New.Members {
		answers[m.ID] = reconfig.MemberProgress{Epoch: conf.Epoch, Copied: true}
	}
	return answers
}

func (shrinkingRing) Read(reconfig.QuorumKind, time.Duration) (*ring.Configuration, uint64, error) {
	return nil, 0, errEndProposed
}

// checkEndAwaitsOld checks that a change from three members to one waits for the two that leave.
func checkEndAwaitsOld() error {
	joint := configuration(2, 1)
	joint.Old = &configuration(1, 3).New
	d := reconfig.New(reconfig.Config{Self: joint.New.Members[0].ID, Timeouts: reconfig.DefaultTimeouts, Log: nopLogger{}})
	if err := d.Step(shrinkingRing{joint: joint}); errors.Is(err, errEndProposed) {
		return errEndProposed
	}
	return nil
}

// checkUncertainAfterSeal checks which cell a member reports for a write that a sealed fence may have
// killed. A member that took part in the seal reports that write, and one that was absent only the previous
// cell.
func checkUncertainAfterSeal() error {
	before := register.Cell{Accepted: register.Ballot{Time: 1, Node: 1}, Value: written("before", 1)}
	after := register.Cell{Accepted: register.Ballot{Time: 2, Node: 1}, Value: written("after", 2, 1)}
	after.Value.Tags, after.Value.Undo = []register.Tag{{Fence: register.Fence{Key: "lock", Token: 1}}}, &before
	seal := register.Attempt{Token: 2, Number: 1}
	fences := register.Fences{"lock": {Key: "lock", Try: seal, Sealed: seal, By: []ring.Node{1, 2}}}
	for node, want := range map[ring.Node]register.Ballot{1: after.Accepted, 3: before.Accepted} {
		if got := fences.Vouched(node, &after).Accepted; got != want {
			return fmt.Errorf("member %d reports %v as certain; want %v", node, got, want)
		}
	}
	return nil
}

// recordingCopier records the last steps of transfer.Copy.
type recordingCopier struct {
	transfer.Ring
	did []string
}

func (*recordingCopier) Accepted(keys []string) ([]register.Ballot, error) {
	return make([]register.Ballot, len(keys)), nil
}

func (l *recordingCopier) Lanes() int { return 1 }

func (l *recordingCopier) Each(int, func(int)) {}

func (l *recordingCopier) Settle() error {
	l.did = append(l.did, "settle")
	return nil
}

func (l *recordingCopier) Promise(uint64) error {
	l.did = append(l.did, "promise")
	return nil
}

func (l *recordingCopier) Flush() error { return nil }

// checkCopySettlesDead checks that a member settles its dead writes before it reports a completed copy.
func checkCopySettlesDead() error {
	conf := configuration(2, 1)
	conf.Old = &conf.New
	l := &recordingCopier{}
	err := transfer.Copy(l, ring.NewPlacement(conf), conf.New.Members[0].ID.Node(), transfer.Progress{})
	if err == nil && !slices.Equal(l.did, []string{"settle", "promise"}) {
		err = errors.New("a member finished copying without settling its dead writes")
	}
	return err
}
