package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// checkInterval is how often a node checks its own health and the ring's.
const checkInterval = problem.CheckInterval

// healthLoop runs the periodic checks and logs the problems until the node stops.
func (mon *Monitor) healthLoop() {
	var nextDiskCheck time.Duration
	log := problem.Log{To: mon.core.Log}
	for {
		mon.core.UpdateDiskStall()
		now := mon.core.Uptime()
		if now >= nextDiskCheck {
			mon.core.UpdateDiskSpace()
			nextDiskCheck = now + core.DiskInterval
		}
		st := mon.core.State()
		if st != nil {
			mon.replica.UpdateLags(st)
			conf := st.Placement.Configuration()
			mon.updateRival(conf, mon.liveness(conf))
			mon.slow.update(mon.laggingMembers(conf))
		} else {
			mon.gossipOnly.update(mon.gossipOnlyMembers())
		}
		mon.meshOnly.update(mon.meshOnlyMembers())
		mon.updateShrunkGauge()
		log.Update(mon.Problems(st))
		select {
		case <-tick.Next(checkInterval):
		case <-mon.core.Context().Done():
			return
		}
	}
}

// Problems returns the current problems and warnings of the node and the ring. st is nil if the node has no ring yet.
func (mon *Monitor) Problems(st *core.RingState) []problem.Problem {
	own := slices.Concat(mon.gossipProblems(), mon.versionProblems(), mon.clockProblems(), mon.diskProblems())
	if st == nil {
		return append(own, mon.meshProblems()...)
	}
	conf := st.Placement.Configuration()
	live := mon.liveness(conf)
	return slices.Concat(
		mon.quorumProblems(conf, live), memberProblems(mon.unhealthy(conf, live)), mon.recoveryProblems(conf),
		mon.shrunkProblems(), mon.zoneProblems(st, live), mon.rivalProblems(conf), own,
		zoneWarnings(conf, mon.zoneSettings()), mon.levelWarnings(conf), mon.fenceWarnings(),
	)
}

// manyFences is the number of fences from which a node warns of the limit.
const manyFences = backend.MaxFences * 3 / 4

// fenceWarnings describes a table of fences that is filling up.
func (mon *Monitor) fenceWarnings() []problem.Problem {
	count := mon.fencing.LockCount()
	if count < manyFences {
		return nil
	}
	return []problem.Problem{problem.FencesNearLimit.New("%d locks have a fence, and at %d no other lock can get one. "+
		"Drop the fences of finished jobs; see chord-plugin fence list", count, backend.MaxFences)}
}

// quorumProblems describes the members that are down, and what that means for the keys.
func (mon *Monitor) quorumProblems(conf *ring.Configuration, live liveness) []problem.Problem {
	down := namesWithout(conf.New.Members, live.alive)
	switch {
	case !isCovered(conf, live.alive):
		if !conf.Forced {
			down = namesWithout(conf.All(), live.alive)
		}
		remedy := "Restart them or, if they are running, check the network. " +
			"Only if they are permanently lost, see remove -force"
		inMemory := mon.bootstrap.MemoryMembers(conf)
		mayReturn := func(m ring.Member) bool { _, known := inMemory[m.ID]; return live.alive(m) || !known }
		if !isCovered(conf, mayReturn) {
			remedy = remedyInMemory(conf, live, len(inMemory) == len(conf.All()))
		}
		if mon.core.Gossip.KeysDiffer() { // They may well be serving, and a forced removal would split the ring.
			remedy = "Restart them or, if they are running, check secret or gossip_key, and the network"
		}
		return []problem.Problem{problem.QuorumLost.New("quorum lost for %s; members down: %s. %s",
			live.affectedKeys(conf), strings.Join(down, ", "), remedy)}
	case !live.hasQuorum(conf):
		all := []problem.Problem{problem.QuorumLost.New("quorum lost for %s; members that do not serve this node: %s",
			live.affectedKeys(conf), strings.Join(namesWithout(conf.All(), live.working), ", "))}
		down = namesWithout(conf.All(), live.alive)
		if len(down) > 0 {
			all = append(all, problem.MembersDown.New("members down: %s. Restart them", strings.Join(down, ", ")))
		}
		return all
	case len(down) == 0:
		return nil
	}
	var inMemory []string
	for _, m := range conf.New.Members {
		if mon.membership.InMemory(m.ID) {
			inMemory = append(inMemory, m.Name)
		}
	}
	return describeDownMembers(down, inMemory, mon.membership.ReapAfter(conf))
}

// remedyInMemory returns the advice for a quorum that needs members in memory which are down.
func remedyInMemory(conf *ring.Configuration, live liveness, allInMemory bool) string {
	remedy := "The quorum needs members that keep their data in memory, so a restart does not bring it back. " +
		"If they are running, check the network."
	survivors := namesWithout(conf.All(), func(m ring.Member) bool { return !live.alive(m) })
	switch {
	case len(survivors) > 0:
		remedy += fmt.Sprintf(" To keep the keys that the others hold, run chord-plugin remove -force %s at %s.",
			shell.Operands(namesWithout(conf.All(), live.alive)...), survivors[0])
	case !allInMemory:
		remedy += " Start any members that have a disk, and see remove -force."
	}
	if allInMemory {
		remedy += " To start over with an empty ring, stop all nodes, including clients, before you start any again."
	}
	return strings.TrimSuffix(remedy, ".")
}

// describeDownMembers tells the operator what will happen to the members that are down, and what to do. It
// assumes that the ring still has a quorum.
func describeDownMembers(down, inMemory []string, reapAfter time.Duration) (all []problem.Problem) {
	var volatile, durable []string
	for _, name := range down {
		if slices.Contains(inMemory, name) {
			volatile = append(volatile, name)
		} else {
			durable = append(durable, name)
		}
	}
	if len(volatile) > 0 {
		all = append(all, problem.MemoryMembersDown.New("in-memory members down: %s. Their copies are lost and the ring "+
			"will soon remove them; if restarted, they join as new members", strings.Join(volatile, ", ")))
	}
	if len(durable) == 0 {
		return all
	}
	removal := "replace them; the ring does not remove them by itself"
	if reapAfter > 0 {
		removal = "the ring will remove them after " + reapAfter.String() + " of downtime"
	}
	return append(all, problem.MembersDown.New("members down: %s. Restart them, or %s", strings.Join(durable, ", "), removal))
}

// recoveryProblems describes a restore or a forced removal.
func (mon *Monitor) recoveryProblems(conf *ring.Configuration) (all []problem.Problem) {
	all = restoreProblems(conf)
	if count, _ := mon.repair.Dropped(conf); count > 0 {
		all = append(all, problem.CopiesDropped.New(
			"the forced removal has dropped damaged copies at this member (keys or ranges of keys: %d). "+
				"Check those keys: each has the value of another survivor, or is gone. The member's log names them, "+
				"and so does chord-plugin status with a token that may read all keys, sessions and ACLs", count))
	}
	if conf.BeingForced() {
		all = append(all, problem.ForcedRemovalUnfinished.New("members were removed by force: the ring is unavailable "+
			"until the survivors have copied all keys from each other. "+
			"If a survivor cannot finish, stop it and remove it by force too"))
	}
	return all
}

// diskProblems describes damaged data and the lack of space.
func (mon *Monitor) diskProblems() (all []problem.Problem) {
	const noNewData = "stores no new data, so a write succeeds only if a quorum of other owners has room"
	remedies := map[string]string{
		"disk":   "Free some space or enlarge the disk",
		"memory": "Delete keys, or raise the memory limit of its container or machine",
	}
	if s := mon.core.Store; s != nil {
		for _, path := range s.StoresSetAside() {
			all = append(all, problem.StoreSetAside.About(path, "this member set a damaged store aside in %s, and started "+
				"over. Check the disk. Once chord-plugin verify succeeds, delete it with: chord-plugin discard %s", path, shell.Operands(path)))
		}
	}
	if why := mon.repair.DamageProblem(); why != "" {
		all = append(all, problem.DamageUnrepaired.New("the damage in %s. Start or upgrade the members that it needs. "+
			"If they are lost, see remove -force and salvage in docs/recovery.md. If they stay damaged too, salvage the directories or restore a snapshot", why))
	}
	if r := mon.core.DiskSpace(); r.Level() >= diskspace.Low {
		kind, effect := problem.DiskLow, fmt.Sprintf("this member stores new data only while %d MiB are free", diskspace.MinFree(r.Total)>>20)
		if r.Level() >= diskspace.Full {
			kind, effect = problem.DiskFull, "this member "+noNewData+". Deletes still work"
		}
		used := 100 * float64(r.Total-r.Free) / float64(r.Total)
		medium := mon.core.Medium(mon.core.ID.Node())
		all = append(all, kind.New("the %s of %s is %.0f%% full: %s. %s", medium, cmp.Or(mon.core.DataDir, "this member"), used, effect, remedies[medium]))
	}
	for _, g := range mon.core.Gossip.Members() {
		if g.Full && g.ID != mon.core.ID && (g.State == gossip.Alive || g.State == gossip.Suspect) {
			medium := mon.core.Medium(g.ID.Node())
			all = append(all, problem.MemberDiskFull.About(g.Name,
				"the %s of %q is nearly full: it %s. %s", medium, g.Name, noNewData, remedies[medium]))
		}
	}
	return all
}

// describeSkew formats a clock skew as "3s behind" or "3s ahead of".
func describeSkew(d time.Duration) string {
	if d < 0 {
		return (-d).Round(time.Second).String() + " behind"
	}
	return d.Round(time.Second).String() + " ahead of"
}

// halted reports whether the whole ring is out of service, for a restore or a forced removal.
func halted(conf *ring.Configuration) bool {
	return core.CheckNotRestoring(conf) != nil || conf.BeingForced()
}
