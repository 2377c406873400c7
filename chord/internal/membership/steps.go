package membership

import (
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// decideTimeout bounds a write of the ring's register, or entering the configuration that it holds.
const decideTimeout = 10 * time.Second

// decideTrips is how many round trips an operation on the ring's register may take without a fault.
const decideTrips = 4

// stepEnv is the environment in which reconfig.Driver.Step runs.
type stepEnv struct{ reconfigurer *Reconfigurer }

var _ reconfig.Ring = stepEnv{}

func (s stepEnv) Now() time.Time { return time.Now() }

func (s stepEnv) Current() *ring.Configuration {
	return s.reconfigurer.core.State().Placement.Configuration()
}

func (s stepEnv) Alive() map[ring.ID]bool {
	up := map[ring.ID]bool{s.reconfigurer.core.ID: true}
	for _, m := range s.Current().All() { // With a wrong gossip key, only the mesh knows them.
		if s.reconfigurer.core.Peers.Alive(m.ID.Node()) {
			up[m.ID] = true
		}
	}
	for _, g := range s.reconfigurer.core.Gossip.Members() {
		if g.ID != s.reconfigurer.core.ID {
			up[g.ID] = g.State == gossip.Alive || g.State == gossip.Suspect
		}
	}
	return up
}

func (s stepEnv) Zones() map[ring.ID]string { return s.reconfigurer.announcedZones() }

func (s stepEnv) ConfigurationAt(epoch uint64) (*ring.Configuration, error) {
	return s.reconfigurer.configAt(epoch)
}

func (s stepEnv) InMemory(member ring.ID) bool { return s.reconfigurer.InMemory(member) }

// Rank returns this member's position, by ID, among the members that it knows to be alive and usable. A
// member that started while a zone was down has never heard of that zone's members.
func (s stepEnv) Rank(conf *ring.Configuration) int {
	rank, peers := 0, s.reconfigurer.core.Peers
	for _, m := range conf.All() {
		if m.ID.Compare(s.reconfigurer.core.ID) < 0 && peers.Alive(m.ID.Node()) && peers.Usable(m.ID.Node()) {
			rank++
		}
	}
	return rank
}

func (s stepEnv) PollProgress(conf *ring.Configuration) map[ring.ID]reconfig.MemberProgress {
	return toAnswers(s.reconfigurer.RequestProgress(s.reconfigurer.core.Context(), conf, nil))
}

func (s stepEnv) CanRaiseLevel(conf *ring.Configuration) bool {
	return s.reconfigurer.UpgradeBlockers(conf) == ""
}

func (s stepEnv) Read(by reconfig.QuorumKind, within time.Duration) (*ring.Configuration, uint64, error) {
	ctx, cancel := context.WithTimeout(s.reconfigurer.core.Context(), s.reconfigurer.core.Peers.RoundTrips().Extend(within, decideTrips))
	defer cancel()
	if by == reconfig.OldAlone {
		return s.reconfigurer.submitByOld(ctx, register.Change{Kind: register.Identity})
	}
	return s.reconfigurer.readChosen(ctx)
}

func (s stepEnv) Write(by reconfig.QuorumKind, conf *ring.Configuration, index uint64) (bool, error) {
	ctx, cancel := context.WithTimeout(s.reconfigurer.core.Context(), s.reconfigurer.core.ExtendForSyncs(decideTimeout, 1))
	defer cancel()
	c := register.Change{Kind: register.Put, Data: conf.Encode(), If: true, Index: index}
	var err error
	if by == reconfig.OldAlone {
		_, _, err = s.reconfigurer.submitByOld(ctx, c)
	} else {
		_, err = s.reconfigurer.replica.Write(ctx, core.RingKey, c)
	}
	switch backend.CodeOf(err) {
	case 0:
		return true, nil
	case backend.Conflict, backend.UnknownOutcome:
		return false, nil
	}
	return false, err
}

func (s stepEnv) Enter(conf *ring.Configuration) error {
	ctx, cancel := context.WithTimeout(s.reconfigurer.core.Context(), s.reconfigurer.core.ExtendForSyncs(decideTimeout, 1))
	defer cancel()
	return s.reconfigurer.Enter(ctx, []*ring.Configuration{conf})
}

// Impose sends the final configuration of a forced change to all its members.
func (s stepEnv) Impose(conf *ring.Configuration) []error {
	var wg sync.WaitGroup
	errs := make([]error, len(conf.New.Members))
	for i, m := range conf.New.Members {
		wg.Go(func() { errs[i] = s.reconfigurer.Impose(s.reconfigurer.core.Context(), m.ID, conf, nil) })
	}
	wg.Wait()
	return errs
}

// readChosen reads the ring's register and returns its configuration and index. The configuration is nil if
// the ring has not changed since it was bootstrapped.
func (r *Reconfigurer) readChosen(ctx context.Context) (*ring.Configuration, uint64, error) {
	res, err := r.replica.Read(ctx, core.RingKey, false)
	if err != nil || !res.Value.Live {
		return nil, 0, err
	}
	conf, err := ring.DecodeConfiguration(res.Value.Data)
	return conf, res.Index, err
}

// submitByOld applies a change to the ring's register with a quorum of the Old side alone. It returns the
// configuration and index in the result.
func (r *Reconfigurer) submitByOld(ctx context.Context, c register.Change) (*ring.Configuration, uint64, error) {
	res, err := r.replica.RunOnShard(ctx, core.RingKey, func(shard *register.Shard, now register.Now, token uint64) {
		shard.SubmitByOld(now, token, core.RingKey, c, core.TimeLeft(ctx))
	})
	if err != nil || !res.Value.Live {
		return nil, res.Index, err
	}
	conf, err := ring.DecodeConfiguration(res.Value.Data)
	return conf, res.Index, err
}
