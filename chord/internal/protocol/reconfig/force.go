package reconfig

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// If more owners are permanently lost than a quorum tolerates, no register can decide anything, including
// the configuration register. An operator may then force the ring to continue with the survivors. All
// survivors enter a forced configuration, in which nothing is served. Each copies the keys that it will own
// from all others, and once all have finished, the configuration becomes final. Every survivor derives the
// same successor from the forced configuration, so no consensus is needed. A write is lost if all owners
// that acknowledged it are among the removed members.

// Forcer is the member at which an operator forces a removal.
type Forcer interface {
	Current() *ring.Configuration
	// PollProgress asks the members of a configuration for their progress. The result omits members that do not
	// answer in time.
	PollProgress(*ring.Configuration) map[ring.ID]MemberProgress
	// Ahead returns the live nodes that have entered a newer configuration than this member, as far as that
	// is known without asking them.
	Ahead() []ring.ID
	// CatchUp makes this member enter the configurations of a node that is ahead.
	CatchUp(with ring.ID) error
	// ConfigurationAt returns the configuration of an epoch that this member has passed through, or nil.
	ConfigurationAt(epoch uint64) (*ring.Configuration, error)
	// Impose makes a member, which may be this one, adopt a forced configuration; see AdoptForced.
	Impose(m ring.Member, conf *ring.Configuration) error
}

// ErrNotMember means that the node cannot force a removal, because it is not a member of the ring.
var ErrNotMember = errors.New("this node is no longer a member of the ring")

// CatchUpBeforeForce makes a member adopt the newest configuration before an operator forces a removal there. A
// member that does not know of recently joined members would continue without them, which would split the
// ring in two.
func CatchUpBeforeForce(f Forcer) error {
	for holds(ruleUpToDate) {
		ahead := f.Ahead()
		if len(ahead) == 0 {
			break
		}
		var errs []error
		epoch := f.Current().Epoch
		for _, id := range ahead {
			if f.Current().Epoch == epoch {
				errs = append(errs, f.CatchUp(id))
			}
		}
		if f.Current().Epoch == epoch {
			return fmt.Errorf("this node could not adopt the newest configuration: %w", errors.Join(errs...))
		}
	}
	return nil
}

// Survivors describes the members that would remain after a forced removal.
type Survivors struct {
	// Newest is the survivor with the newest configuration.
	Newest ring.ID
	// Silent lists the names of the survivors that do not answer. Lost lists those that cannot catch up,
	// because they missed configurations that this member does not have.
	Silent, Lost []string
}

// Survey asks the survivors for their progress.
func Survey(f Forcer, self ring.ID, drop []ring.ID) (*Survivors, error) {
	conf := f.Current()
	answers := f.PollProgress(conf)
	s := &Survivors{Newest: self}
	epoch := conf.Epoch
	for _, m := range conf.Force(drop).New.Members {
		switch a, ok := answers[m.ID]; {
		case !ok:
			s.Silent = append(s.Silent, m.Name)
		case a.Epoch > epoch:
			s.Newest, epoch = m.ID, a.Epoch
		case a.Epoch < conf.Epoch:
			next, err := f.ConfigurationAt(a.Epoch + 1)
			if err != nil {
				return nil, err
			}
			if next == nil {
				s.Lost = append(s.Lost, m.Name)
			}
		}
	}
	slices.Sort(s.Silent)
	slices.Sort(s.Lost)
	return s, nil
}

// Force removes members without a quorum, and returns the configuration that the survivors adopted. It must
// follow a Survey in which no survivor was silent or lost.
func Force(f Forcer, self, newest ring.ID, drop []ring.ID) (*ring.Configuration, error) {
	if newest != self {
		if err := f.CatchUp(newest); err != nil {
			return nil, fmt.Errorf("this node could not adopt the newest configuration: %w", err)
		}
	}
	cur := f.Current()
	forced := cur
	if !cur.Forced || !cur.Joint() || len(drop) > 0 { // otherwise resume the forced removal in progress
		forced = cur.Force(drop)
	}
	if !forced.New.Has(self) { // according to the configurations that it has just caught up with
		return nil, ErrNotMember
	}
	for _, m := range forced.New.Members {
		if err := f.Impose(m, forced); err != nil {
			return nil, fmt.Errorf("%q did not adopt the forced configuration (%w); unless that error says otherwise, try again to resume the change", m.Name, err)
		}
	}
	return forced, nil
}

// Survivor is a member that adopts a forced configuration.
type Survivor interface {
	Current() *ring.Configuration
	// CatchUp makes the member enter the configurations of the member that imposes the change.
	CatchUp() error
	// ConfigurationAt returns the configuration of an epoch that the member has passed through, or nil.
	ConfigurationAt(epoch uint64) (*ring.Configuration, error)
	// Revert replaces the writes that a fence has made dead with the cells that they replaced.
	Revert() error
	// Enter moves the member to a configuration.
	Enter(*ring.Configuration) error
}

// AdoptForced makes a member adopt a forced configuration or its successor, neither of which a quorum has chosen.
func AdoptForced(s Survivor, conf *ring.Configuration) error {
	if !conf.Forced {
		return fmt.Errorf("the configuration of epoch %d is not forced", conf.Epoch)
	}
	if s.Current().Epoch+1 < conf.Epoch {
		if err := s.CatchUp(); err != nil {
			return err
		}
	}
	if now := s.Current().Epoch; now > conf.Epoch {
		had, err := s.ConfigurationAt(conf.Epoch)
		if err != nil {
			return err
		}
		if had == nil || !bytes.Equal(had.Encode(), conf.Encode()) {
			return fmt.Errorf("the member is already in epoch %d, after a different configuration of epoch %d", now, conf.Epoch)
		}
	}
	if conf.Joint() {
		// Without a quorum, the survivors simply copy the newest cells from each other. No dead write may
		// therefore remain when the first of them starts to copy.
		if err := s.Revert(); err != nil {
			return err
		}
	}
	return s.Enter(conf)
}

// endForced ends a forced configuration once all survivors have finished copying.
func (d *Driver) endForced(r Ring, conf *ring.Configuration, answers map[ring.ID]MemberProgress) error {
	var waiting []ring.Member
	for _, m := range conf.New.Members {
		a, ok := answers[m.ID]
		if !ok || a.Epoch < conf.Epoch || a.Epoch == conf.Epoch && !a.Copied {
			waiting = append(waiting, m)
		}
	}
	if len(waiting) > 0 && holds(ruleAllCopied) {
		return fmt.Errorf("forced epoch %d is waiting for %s to copy the remaining keys; nothing is served until then", conf.Epoch, d.describeLagging(waiting))
	}
	for i, err := range r.Impose(conf.Finish(false)) {
		if err != nil {
			return fmt.Errorf("%q did not adopt the end of the forced change: %w", conf.New.Members[i].Name, err)
		}
	}
	return nil
}
