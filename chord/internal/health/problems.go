package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

// checkInterval is how often a node checks its own health and the ring's.
const checkInterval = time.Second

// healthLoop runs the periodic checks and logs new problems until the node stops.
func (mon *Monitor) healthLoop() {
	var nextDiskCheck time.Duration
	var seen streaks[problem]
	reportedLoss, logged := false, map[string]bool{}
	for {
		var lasting []problem
		mon.core.UpdateDiskStall()
		now := mon.core.Uptime()
		if now >= nextDiskCheck {
			mon.core.UpdateDiskSpace()
			nextDiskCheck = now + core.DiskInterval
		}
		if st := mon.core.State(); st != nil {
			mon.replica.UpdateLags(st)
			conf := st.Placement.Configuration()
			live := mon.liveness(conf)
			mon.updateRival(conf, live)
			mon.slow.update(mon.laggingMembers(conf))
			seen.update(memberProblems(mon.unhealthy(conf, live)))
			lasting = seen.atLeast(logChecks)
			switch quorumLost := !live.hasQuorum(conf); {
			case quorumLost && !reportedLoss:
				missing := namesWithout(conf.All(), live.working)
				mon.core.Log.Warn("quorum lost for some keys: too few members answer", "missing", strings.Join(missing, ", "), "can_do_without", conf.New.Faults())
				reportedLoss = true
			case !quorumLost && reportedLoss:
				mon.core.Log.Info("quorum restored for all keys")
				reportedLoss = false
			}
		}
		mon.updateShrunkGauge()
		logged = mon.logNewProblems(append(mon.persistentProblems(), lasting...), logged)
		select {
		case <-tick.Next(checkInterval):
		case <-mon.core.Context().Done():
			return
		}
	}
}

// logNewProblems logs each problem whose kind is not in logged. It returns the kinds of all
// current problems, for the next call.
func (mon *Monitor) logNewProblems(problems []problem, logged map[string]bool) map[string]bool {
	current := map[string]bool{}
	for _, p := range problems {
		if current[p.kind] = true; !logged[p.kind] {
			mon.core.Log.Warn(p.text)
		}
	}
	return current
}

// A problem is a condition that needs an operator's attention. Its kind identifies it across checks, so
// that it is logged once.
type problem struct{ kind, text string }

// Problems describes every current problem of the node and the ring, each with advice for the operator. st
// is nil if the node has no ring yet. No text may name a key, because callers who may read none see them.
func (mon *Monitor) Problems(st *core.RingState) (texts []string) {
	if st != nil {
		conf := st.Placement.Configuration()
		live := mon.liveness(conf)
		down := namesWithout(conf.New.Members, live.alive)
		switch {
		case !conf.New.Covers(live.alive):
			texts = append(texts, fmt.Sprintf("quorum lost for %s; members down: %s. Restart them or, if they are running, check the network. Only if they are permanently lost, see remove -force", live.affectedKeys(conf), strings.Join(down, ", ")))
		case !live.hasQuorum(conf):
			texts = append(texts, fmt.Sprintf("quorum lost for %s; members that do not serve this node: %s", live.affectedKeys(conf), strings.Join(namesWithout(conf.All(), live.working), ", ")))
			if down := namesWithout(conf.All(), live.alive); len(down) > 0 {
				texts = append(texts, fmt.Sprintf("members down: %s. Restart them", strings.Join(down, ", ")))
			}
		case len(down) > 0:
			var inMemory []string
			for _, m := range conf.New.Members {
				if mon.membership.InMemory(m.ID) {
					inMemory = append(inMemory, m.Name)
				}
			}
			texts = append(texts, describeDownMembers(down, inMemory, mon.opts.ReapAfter)...)
		}
		for _, p := range memberProblems(mon.unhealthy(conf, live)) {
			texts = append(texts, p.text)
		}
		if err := core.CheckNotRestoring(conf); err != nil {
			texts = append(texts, err.Error())
		}
		if count, _ := mon.repair.Dropped(conf); count > 0 {
			texts = append(texts, fmt.Sprintf("the forced removal has dropped damaged copies at this member (keys or ranges of keys: %d). "+
				"Check those keys: each has the value of another survivor, or is gone. The member's log names them, "+
				"and so does chord-plugin status with a token that may read all keys, sessions and ACLs", count))
		}
		if conf.BeingForced() {
			texts = append(texts, "members were removed by force: the ring is unavailable until the survivors have copied all keys from each other. If a survivor cannot finish, stop it and remove it by force too")
		}
	}
	for _, p := range mon.persistentProblems() {
		texts = append(texts, p.text)
	}
	return texts
}

// describeDownMembers tells the operator what will happen to the members that are down, and what to do. It
// assumes that the ring still has a quorum.
func describeDownMembers(down, inMemory []string, reapAfter time.Duration) (texts []string) {
	var volatile, durable []string
	for _, name := range down {
		if slices.Contains(inMemory, name) {
			volatile = append(volatile, name)
		} else {
			durable = append(durable, name)
		}
	}
	if len(volatile) > 0 {
		texts = append(texts, fmt.Sprintf("in-memory members down: %s. Their copies are lost and the ring will soon remove them; if restarted, they join as new members", strings.Join(volatile, ", ")))
	}
	switch {
	case len(durable) > 0 && reapAfter > 0:
		texts = append(texts, fmt.Sprintf("members down: %s. Restart them, or the ring will remove them after %s of downtime", strings.Join(durable, ", "), reapAfter))
	case len(durable) > 0:
		texts = append(texts, fmt.Sprintf("members down: %s. Restart them, or remove them with chord-plugin remove", strings.Join(durable, ", ")))
	}
	return texts
}

// persistentProblems returns the problems that do not resolve themselves.
func (mon *Monitor) persistentProblems() (all []problem) {
	add := func(kind, format string, args ...any) {
		all = append(all, problem{kind, fmt.Sprintf(format, args...)})
	}
	if members := mon.shrunkSize(); members > 0 {
		all = append(all, shrunkProblem(members))
	}
	if s := mon.core.Store; s != nil {
		for _, path := range s.StoresSetAside() {
			add(path, "this member set a damaged store aside in %s, and started over. Check the disk. "+
				"Once chord-plugin verify succeeds, delete it with: chord-plugin discard %[1]s", path)
		}
	}
	all = append(all, mon.zoneProblems()...)
	for _, s := range mon.core.Gossip.ForeignNodes() {
		where := "is contacting this node"
		if s.Seed {
			where = "is a seed of this node"
		}
		add("ring "+string(s.RingID), "node %q at %s %s but belongs to another ring (%s), and rings never merge. Check the seeds of both nodes", s.Name, s.GossipAddr, where, s.RingID)
	}
	if mon.core.Gossip.KeysDiffer() {
		add("gossip key", "this node cannot gossip with the others, because the gossip keys differ. Configure the same gossip_key on all nodes")
	}
	all = append(all, mon.rivalProblems()...)
	all = append(all, mon.clockProblems()...)
	if why := mon.repair.DamageProblem(); why != "" {
		add("damage", "the damage in %s. Start or upgrade the members that it needs. If they are lost, see remove -force and salvage in docs/recovery.md", why)
	}
	if r := mon.core.DiskSpace(); r != nil && r.Low() {
		text := "the warning threshold is 85%%"
		if r.Full() {
			text = "this member stores no new data, so a write succeeds only if a quorum of other owners has room. Deletes still work"
		}
		add("disk", "the disk of %s is %.0f%% full: "+text+". Free some space or enlarge the disk", mon.core.DataDir, 100*float64(r.Total-r.Free)/float64(r.Total))
	}
	for _, g := range mon.core.Gossip.Members() {
		if g.Full && g.ID != mon.core.ID && (g.State == gossip.Alive || g.State == gossip.Suspect) {
			add("disk "+g.Name, "the disk of %q is nearly full: it stores no new data, so a write succeeds only if a quorum of other owners has room. Free some space or enlarge the disk", g.Name)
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
