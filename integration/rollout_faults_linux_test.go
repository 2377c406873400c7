package integration

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// longestFault outlasts the half minute after which the ring may remove a member that is down.
	longestFault = 45 * time.Second
	// probeTimeout is that of a readiness probe in Kubernetes.
	probeTimeout = time.Second
	// deadMAC belongs to no device, so a packet that is sent there is lost without an error.
	deadMAC = "02:ff:ff:ff:ff:ff"
)

// deploymentFaults strikes the copies of a deployment, one fault at a time. It repairs only what an orchestrator would.
type deploymentFaults struct {
	*deployment
	// step runs a fault, and then waits until the clients count again.
	step func(name string, do func())
	rng  *rand.Rand
}

func newFaults(d *deployment, step func(string, func())) *deploymentFaults {
	return &deploymentFaults{d, step, rand.New(rand.NewPCG(seed, 0))}
}

// injectUntil injects faults until the given time. Each is followed by a pause of the same length, because a ring
// keeps the records of deleted keys while a member is away.
func (f *deploymentFaults) injectUntil(end time.Time) {
	kinds := []struct {
		name       string
		strikesAll bool
		inject     func(victims []*pod, lasts time.Duration)
	}{
		{"crash and restart", false, f.crashAndRestart},
		{"kill and replace", false, f.killAndReplace},
		{"kill the plugin of", false, f.killPlugins},
		{"freeze", false, f.freeze},
		{"cut off", false, f.cutOff},
		{"cut all links between", true, f.blackOut},
	}
	for time.Until(end) > 0 {
		f.awaitRemovals()
		pods := f.serving()
		f.rng.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
		kind, victims := kinds[f.rng.IntN(len(kinds))], pods
		if !kind.strikesAll {
			victims = pods[:1+f.rng.IntN(min((len(pods)-1)/2, 2))] // what a quorum can spare
		}
		lasts := min(time.Duration(f.rng.Int64N(int64(longestFault))), time.Until(end)).Round(time.Second) + time.Second
		f.step(fmt.Sprintf("%s %v of %d for %v", kind.name, victims, len(pods), lasts), func() { kind.inject(victims, lasts) })
		time.Sleep(min(lasts, time.Until(end)))
	}
}

// awaitRemovals waits until the ring has removed the copies that were killed. Until then, they count against its quorum.
func (f *deploymentFaults) awaitRemovals() {
	p := f.anyServing()
	store := f.store(func() *pod { return p })
	defer store.Close()
	f.await(p, "to have only running members", func(ctx context.Context) error {
		ring, err := store.Ring(ctx)
		if err == nil && (ring.Joint || len(ring.Members) != len(f.serving())) {
			return fmt.Errorf("the ring is %+v", ring)
		}
		return err
	})
}

// crashAndRestart keeps the names, addresses and volumes, as when a container restarts.
func (f *deploymentFaults) crashAndRestart(victims []*pod, lasts time.Duration) {
	for _, p := range victims {
		require.NoError(f.t, errors.Join(f.withdraw(p), p.crash()))
	}
	time.Sleep(lasts)
	var restarted []*pod
	for _, p := range victims {
		restarted = append(restarted, f.launch(p.name, p.addr))
	}
	f.admit(restarted...)
}

func (f *deploymentFaults) killAndReplace(victims []*pod, lasts time.Duration) {
	for _, p := range victims {
		require.NoError(f.t, f.kill(p))
	}
	time.Sleep(lasts)
	f.start(len(victims))
}

// killPlugins leaves the hosts in the load balancer, because their calls wait for the new plugins.
func (f *deploymentFaults) killPlugins(victims []*pod, lasts time.Duration) {
	for _, p := range victims {
		require.NoError(f.t, p.signalPlugin(syscall.SIGKILL))
	}
	time.Sleep(lasts)
	f.admit(victims...)
}

// freeze pauses the victims together with their plugins, as a pause of their machines would.
func (f *deploymentFaults) freeze(victims []*pod, lasts time.Duration) {
	f.whileAway(victims, func() {
		for _, p := range victims {
			require.NoError(f.t, errors.Join(p.Freeze(false), p.signalPlugin(syscall.SIGSTOP), f.withdraw(p)))
		}
		time.Sleep(lasts)
		for _, p := range victims {
			require.NoError(f.t, errors.Join(p.signalPlugin(syscall.SIGCONT), p.Signal(syscall.SIGCONT)))
		}
	})
}

// cutOff separates the victims from the other copies. They get calls until their readiness probes fail.
func (f *deploymentFaults) cutOff(victims []*pod, lasts time.Duration) {
	f.whileAway(victims, func() {
		healed := time.Now().Add(lasts)
		defer f.cut(victims, f.serving())()
		for _, p := range victims {
			f.await(p, "to fail its probe", func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, probeTimeout)
				defer cancel()
				_, err := f.call(ctx, p, http.MethodGet, "/ready")
				if err == nil {
					return errors.New("it is ready")
				}
				return nil
			})
			require.NoError(f.t, f.withdraw(p))
		}
		time.Sleep(time.Until(healed))
	})
}

// blackOut separates each copy from all others. They stay in the load balancer, which has no better ones.
func (f *deploymentFaults) blackOut(pods []*pod, lasts time.Duration) {
	f.whileAway(pods, func() {
		for i := range pods {
			defer f.cut(pods[i:i+1], pods[i:])()
		}
		time.Sleep(lasts)
	})
}

// whileAway runs a fault, and waits until its victims are ready again. In the meantime, calls to them may be slow.
func (f *deploymentFaults) whileAway(victims []*pod, fault func()) {
	for _, p := range victims {
		p.awayUntil.Store(math.MaxInt64)
	}
	fault()
	f.admit(victims...)
	for _, p := range victims {
		p.awayUntil.Store(time.Now().UnixNano())
	}
}

// cut drops all packets between some copies and the rest of all, and returns the function that ends that.
func (f *deploymentFaults) cut(some, all []*pod) (heal func()) {
	eachLink := func(verb string, args ...string) {
		for _, a := range some {
			for _, b := range without(all, some...) {
				for from, to := range map[*pod]*pod{a: b, b: a} {
					neighbor := []string{"-t", strconv.Itoa(from.PID()), "-n", "ip", "neigh", verb, to.addr.String(), "dev", "eth0"}
					f.command("nsenter", append(neighbor, args...)...)
				}
			}
		}
	}
	eachLink("replace", "lladdr", deadMAC, "nud", "permanent")
	return func() { eachLink("del") }
}
