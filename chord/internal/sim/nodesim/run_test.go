//go:build nodesim

package nodesim

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/shrink"
)

var (
	only    = flag.String("scenario", "", "run this scenario, whichever the seed would select")
	lasting = flag.String("lasting", "", "the name of the fault that lasts after the scenario, instead of a random one")
)

// stormTime is how long the faults of a scenario usually last.
const stormTime = 20 * time.Second

// A scenario forms a ring, starts the callers and injects faults. When it returns, every fault has healed,
// except that machines may be gone.
type scenario struct {
	name string
	run  func(*callers)
}

var scenarios = []scenario{
	{"slow", slowScenario}, {"resize", resizeScenario}, {"faults", faultsScenario}, {"upgrade", upgradeScenario},
	{"zones", zonesScenario}, {"faults", faultsScenario}, {"shrink", shrinkScenario}, {"joiners", joinersScenario},
	{"replace", replaceScenario}, {"restore", restoreScenario}, {"force", forceScenario}, {"lost", lostScenario},
	{"damage", damageScenario}, {"majority", majorityScenario}, {"majority", majorityScenario}, {"majority", majorityScenario},
	{"shifting", shiftingScenario}, {"shifting", shiftingScenario}, {"shifting", shiftingScenario},
	{"restored disks", restoredDisksScenario}, {"double damage", doubleDamageScenario}, {"drift", driftScenario},
	{"full", fullScenario}, {"full", fullScenario},
}

// newCallers chooses the network, the disks and the number of copies.
func newCallers(w *world) *callers {
	w.far, w.sync = pick(300*time.Microsecond, 2*ms, 10*ms, 30*ms), pick(200*time.Microsecond, 2*ms, 8*ms)
	w.replicas = pick(5, 5, 3)
	w.logf("LIMITS %v", shrink.Shrunk)
	return &callers{world: w}
}

// TestSeed is one run: a scenario, the recovery from it, and a fault that lasts.
func TestSeed(t *testing.T) {
	if *only == "deployment" {
		simulate(t, func(w *world) { runDeployment(newCallers(w)) })
		return
	}
	s := scenarios[*seed%uint64(len(scenarios))]
	if i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == *only }); i >= 0 {
		s = scenarios[i]
	} else if *only != "" {
		t.Fatalf("there is no scenario %q; run_test.go lists them", *only)
	}
	if *lasting != "" && !slices.ContainsFunc(localFaults, func(f fault) bool { return f.name == *lasting }) {
		t.Fatalf("there is no local fault %q; faults_test.go lists them", *lasting)
	}
	table := readCostTable(t)
	simulate(t, func(w *world) {
		c := newCallers(w)
		w.logf("PHASE scenario %s", s.name)
		s.run(c)
		c.stop()

		w.logf("PHASE recovery, after %d of %d calls succeeded", c.succeeded, c.calls)
		w.judgeRecovery()
		w.judgeStores()
		w.judgeCost(table, w.running())
		w.judgeBusyPrefix()
		w.judgeCleanHealth()

		w.logf("PHASE lasting fault")
		healthy, heal := w.beginLastingFault()
		stop := c.keepUsingCold()
		w.judgeLoad(healthy)
		stop()
		w.judgeHealth(healthy)
		if len(w.running()) == len(healthy) {
			w.judgeCost(table, healthy)
		}
		c.judgeSafety(healthy)

		heal()
		w.judgeRecovery()
		if oneIn(4) {
			w.logf("PHASE idle")
			w.judgeIdleRing()
		} else if oneIn(3) {
			w.logf("PHASE no quorum")
			w.judgeHealthWithoutQuorum()
		}

		w.logf("PHASE bare majorities, after %d of %d calls succeeded", c.succeeded, c.calls)
		c.judgeMajorities()
		w.judgeStores()
		if oneIn(8) {
			w.logf("PHASE join")
			w.judgeRecovery()
			w.judgeJoinBesideBadDisk()
		} else if oneIn(3) {
			w.logf("PHASE salvage")
			c.judgeSalvage()
		}
	})
}
