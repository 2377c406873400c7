package distance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// settleTimeout is how long a system may take to start or to detect a failure, even on a busy machine.
	settleTimeout = 3 * time.Minute
	// pollInterval is long, because dozens of members are polled at once.
	pollInterval = 200 * time.Millisecond
	// probeTimeout bounds each attempt to check whether a system has settled.
	probeTimeout = 15 * time.Second
)

// deployment is one system whose members run behind delaying proxies.
type deployment struct {
	scenario scenario
	system   system

	cluster *cluster.Cluster
	members []*member
	// callers holds the caller beside each live member.
	callers map[int]*caller
}

func (d *deployment) String() string { return fmt.Sprintf("%v; %s", d.scenario, d.system.title) }

// create sets up the proxies, and a new directory under dir. The caller must call close.
func (d *deployment) create(binary, dir string) (err error) {
	if dir, err = os.MkdirTemp(dir, ""); err != nil {
		return err
	}
	l := d.scenario.layout
	d.cluster, err = cluster.New(cluster.Config{Binary: binary, Dir: dir, Members: l.members, Zones: l.zones, Proxied: true})
	return err
}

// start starts the members and delays their links.
func (d *deployment) start(ctx context.Context, binary string) error {
	for _, place := range d.cluster.Members {
		m, err := d.system.start(ctx, binary, d.cluster, place)
		if err != nil {
			return fmt.Errorf("start member %q: %w", place.Name, err)
		}
		d.members = append(d.members, m)
	}
	for i, a := range d.cluster.Members {
		for j, b := range d.cluster.Members[:i] {
			d.cluster.Network.DelayBetween(a, b, d.scenario.distance.between(i, j))
		}
	}
	return d.settle(ctx)
}

// enter brings the deployment into a state. It cannot restart the victim.
func (d *deployment) enter(ctx context.Context, s state) error {
	d.scenario.state = s
	if s.down {
		if err := d.members[victim].kill(); err != nil {
			return err
		}
	}
	return d.settle(ctx)
}

// settle waits until every live member of a ring serves and knows which others are alive, or until the
// first member leads etcd.
func (d *deployment) settle(ctx context.Context) error {
	return poll(ctx, "the members to settle", func(ctx context.Context) error {
		if d.system.hasLeader {
			return etcd.Promote(ctx, d.liveAddrs())
		}
		live := d.scenario.live()
		for _, i := range live {
			s, err := d.members[i].status(ctx)
			if err != nil {
				return err
			}
			if s.State != "serving" || s.Alive != len(live) || s.Members != len(d.members) {
				return fmt.Errorf("member %q is %s with %d of %d members alive: %s", s.Name, s.State, s.Alive, s.Members, s.Reason)
			}
			if d.scenario.layout.zones != nil && s.Zones == nil {
				return fmt.Errorf("the ring of member %q has no zones: %s", s.Name, s.Change)
			}
		}
		return nil
	})
}

// leader returns the member that leads etcd, or -1 for a ring.
func (d *deployment) leader(ctx context.Context) (int, error) {
	if !d.system.hasLeader {
		return -1, nil
	}
	var i int
	err := poll(ctx, "a leader", func(ctx context.Context) (err error) {
		i, err = etcd.Leader(ctx, d.liveAddrs())
		return err
	})
	return d.scenario.live()[i], err
}

// liveAddrs returns the client addresses of the live members.
func (d *deployment) liveAddrs() (addrs []string) {
	for _, i := range d.scenario.live() {
		addrs = append(addrs, d.cluster.Members[i].HTTPAddr)
	}
	return addrs
}

// close kills all members. Their data is not needed afterward.
func (d *deployment) close() error {
	var errs []error
	for _, m := range d.members {
		errs = append(errs, m.kill(), m.store.Close())
	}
	if d.cluster != nil {
		errs = append(errs, d.cluster.Close())
	}
	return errors.Join(errs...)
}

func poll(ctx context.Context, what string, condition func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	return process.WaitEvery(ctx, pollInterval, what, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		return condition(ctx)
	})
}
