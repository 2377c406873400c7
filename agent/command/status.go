package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/format/verdict"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// zoneColumn is the heading of a column that appears only if some node has a zone.
const zoneColumn = "ZONE"

func newMembers(s *streams) *command {
	c := newCommand(s, "members", "", "List the nodes known to the agent")
	c.text = `The column ZONE appears if any node has a zone. It shows the node's setting or, for
a member without one, its zone in the ring.`
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			members, err := agent.Members(ctx)
			if err == nil {
				err = a.explainHidden(ctx, agent, "nodes", len(members))
			}
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, members)
			}
			rows := [][]string{{"NAME", "ID", "ROLE", zoneColumn, "STATE", "GOSSIP", "MESH", "HTTP", "VERSION"}}
			for _, m := range members {
				rows = append(rows, []string{m.Name, shortID(m.ID), m.Role, m.Zone, m.State, m.GossipAddr, m.MeshAddr, m.HTTPAddr, m.Version})
			}
			return printTable(c.stdout, dropEmptyColumn(rows, zoneColumn))
		})
	}
	return c
}

func newLocate(s *streams) *command {
	c := newCommand(s, "locate", "KEY", "Show a key's owners and the state of each copy")
	c.text = `The first owner is the key's primary. A ballot of "none" means that the owner has no
copy of the key. During a ring change, outgoing owners are marked "(before)". With
-json, the output also includes the key's five points on the ring.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			location, err := agent.Locate(ctx, args[0])
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, location)
			}
			rows := [][]string{{"OWNER", "ID", zoneColumn, "STATE", "BALLOT", "INDEX", "LIVE", "ERROR"}}
			for _, o := range location.Owners {
				rows = append(rows, ownerRow(o.Name, &o))
			}
			for _, o := range location.Former {
				rows = append(rows, ownerRow(o.Name+" (before)", &o))
			}
			return printTable(c.stdout, dropEmptyColumn(rows, zoneColumn))
		})
	}
	return c
}

func ownerRow(name string, o *ringadmin.OwnerCopy) []string {
	return []string{name, shortID(o.ID), o.Zone, o.State, o.Ballot, strconv.FormatUint(o.Index, 10), strconv.FormatBool(o.Live), o.Error}
}

func newStatus(s *streams) *command {
	c := newCommand(s, "status", "", "Show node and ring health")
	c.text = `The first line says how many more members, and which zones, may fail. A line that
starts with "!" is a problem that needs attention. A line that starts with
"warning:" describes a limitation that may be intended, such as a ring in only two
zones, or a failure that is not urgent yet. Both end with their kind in brackets,
which docs/problems.md explains. Without -check, neither affects the exit code.

On a workstation, the command also asks the other machines of a ring from init, and
adds what only they report, such as an expiring certificate. -check fails if one
of them does not answer.`
	a := addClientFlags(s, c.flags)
	check := c.flags.Bool("check", false, "Exit with 1 unless the ring serves, is not changing, and has no problem. Warnings do not count")
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			status, err := agent.Status(ctx)
			if err != nil {
				return err
			}
			complete, err := a.addOtherMachines(status)
			if err != nil {
				return err
			}
			if a.json {
				err = printJSON(c.stdout, status)
			} else {
				err = printStatus(c.stdout, status)
			}
			if err == nil && *check && !(complete && isHealthy(status)) {
				return exitCode(exitFailed)
			}
			return err
		})
	}
	return c
}

func printStatus(w io.Writer, s *ringadmin.Status) error {
	for _, line := range healthSummary(s) {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return printPairs(w, statusPairs(s))
}

// isHealthy reports whether the ring serves through this node or is a standby, and has no problem. Operators stop the
// next machine once it does, so no member may still be joining or copying its keys.
func isHealthy(s *ringadmin.Status) bool {
	serves := s.Ready() && s.Quorum && (!s.Halted || s.Standby != nil)
	return serves && s.Change == "" && len(problem.In(s, ringadmin.SeverityProblem)) == 0
}

// isReplaced reports whether another ring is known to have taken over.
func isReplaced(s *ringadmin.Status) bool {
	return slices.ContainsFunc(problem.In(s, ringadmin.SeverityProblem), func(d ringadmin.Diagnostic) bool {
		return d.Kind == problem.RingReplaced.Name
	})
}

// withKind returns the message of a diagnostic, followed by its kind unless the agent is too old to report one.
func withKind(d ringadmin.Diagnostic) string {
	if d.Kind == "" {
		return d.Message
	}
	return d.Message + " [" + d.Kind + "]"
}

// healthSummary returns the first lines of status: how many more failures the ring tolerates, and its
// problems and warnings.
func healthSummary(s *ringadmin.Status) (lines []string) {
	switch {
	case s.Standby != nil:
		lines = append(lines, standby.Describe(s.Standby)+"; it serves no keys until you promote it")
	case s.Halted, isReplaced(s):
		lines = append(lines, "no keys are available at the moment")
	case s.MayFail == nil:
	case *s.MayFail < 0 && s.Unhealthy != nil && slices.ContainsFunc(*s.Unhealthy, func(m ringadmin.MemberCondition) bool { return m.Condition != "down" }):
		lines = append(lines, verdict.LostKeys(s)+" are unavailable: too few members serve this node")
	case *s.MayFail < 0 && verdict.ZonesDown(s) != "":
		lines = append(lines, verdict.LostKeys(s)+" are unavailable: too many members are down; "+verdict.ZonesDown(s))
	case *s.MayFail < 0:
		lines = append(lines, verdict.LostKeys(s)+" are unavailable: too many members are down")
	case s.NeedsDamaged:
		lines = append(lines, "some keys may be unavailable: their quorum needs a member with damaged data")
	case *s.MayFail == 0 && s.Members == 1:
		lines = append(lines, "all keys are available; the ring has a single member and no redundancy")
	case verdict.ZonesDown(s) != "":
		lines = append(lines, "all keys are available; "+verdict.ZonesDown(s)+"; "+verdict.MayFail(s))
	case s.Zones != nil:
		lines = append(lines, "all keys are available; "+verdict.MayFail(s))
	case *s.MayFail == 0:
		lines = append(lines, "all keys are available; no further failure can be tolerated")
	default:
		lines = append(lines, fmt.Sprintf("all keys are available; %s can be tolerated", count(*s.MayFail, "more failure")))
	}
	if s.NotReady != "" && s.Quorum && !s.Halted {
		lines = append(lines, "not ready: "+s.NotReady)
	}
	for _, d := range problem.In(s, ringadmin.SeverityProblem) {
		lines = append(lines, "! "+withKind(d))
	}
	for _, d := range problem.In(s, ringadmin.SeverityWarning) {
		lines = append(lines, "warning: "+withKind(d))
	}
	if len(lines) > 0 {
		lines = append(lines, "")
	}
	return lines
}

func statusPairs(s *ringadmin.Status) [][2]string {
	members, quorum, level, copies := "", "", "", ""
	if s.Copies > 0 {
		copies = strconv.Itoa(s.Copies) + " of each key"
	}
	change := s.Change
	if s.Problems != nil && slices.Contains(*s.Problems, change) {
		change = "blocked; see above"
	}
	if s.RingID != "" {
		members = fmt.Sprintf("%d of %d alive", s.Alive, s.Members)
		level = strconv.Itoa(s.Level)
		quorum = "available for every key"
		switch {
		case s.Halted && s.Standby == nil:
			quorum = "not serving at the moment"
		case !s.Quorum:
			quorum = "lost for " + verdict.LostKeys(s)
		case s.NeedsDamaged:
			quorum = "may be lost for damaged keys"
		}
	}
	return [][2]string{
		{"name", s.Name},
		{"id", shortID(s.ID)},
		{"version", s.Version},
		{"role", s.Role},
		{"zone", s.Zone},
		{"state", s.State},
		{"reason", s.Reason},
		{"ring name", s.RingName},
		{"ring", s.RingID},
		{"epoch", strconv.FormatUint(s.Epoch, 10)},
		{"level", level},
		{"members", members},
		{"zones", zonesText(s)},
		{"copies", copies},
		{"quorum", quorum},
		{"change", change},
		{"dropped", s.DroppedKeys},
		{"repair", repairText(s.Repair)},
		{"snapshots", snapshotsText(s)},
		{"increments", backup.SummarizeIncrements(s.Increments)},
		{"server", verdict.Host(s)},
		{"active server", strings.Join(verdict.ActiveHosts(s), "; ")},
		{"local keys", keysText(s)},
		{"disk", diskText(s)},
		{"data", s.DataDir},
		{"gossip", s.GossipAddr},
		{"mesh", s.MeshAddr},
		{"http", s.HTTPAddr},
		{"peers", strconv.Itoa(s.PeersConnected) + " connected"},
		{"up", (time.Duration(s.UptimeSeconds) * time.Second).String()},
	}
}

// keysText returns the number of keys on the node, and says so if it is an estimate.
func keysText(s *ringadmin.Status) string {
	if s.KeysExact || s.Keys == 0 {
		return strconv.FormatUint(s.Keys, 10)
	}
	return fmt.Sprintf("about %d (an estimate that includes recent overwrites and deletions)", s.Keys)
}

// snapshotsText describes the last good snapshot of each schedule.
func snapshotsText(s *ringadmin.Status) string {
	if s.Snapshots == nil {
		return ""
	}
	return strings.Join(backup.Summarize(*s.Snapshots), "; ")
}

// zonesText says how many members of each zone are alive.
func zonesText(s *ringadmin.Status) string {
	if s.Zones == nil {
		return ""
	}
	var parts []string
	for _, z := range *s.Zones {
		parts = append(parts, fmt.Sprintf("%s (%d of %d alive)", z.Name, z.Alive, z.Members))
	}
	return strings.Join(parts, ", ")
}

// diskText describes the member's disk usage and the free space.
func diskText(s *ringadmin.Status) string {
	text := size(float64(s.DiskBytes))
	if s.DiskTotal > 0 {
		text += fmt.Sprintf("; %s of %s free", size(float64(s.DiskFree)), size(float64(s.DiskTotal)))
	}
	return text
}

// repairText describes the progress of the member's anti-entropy repair.
func repairText(r *ringadmin.RepairStatus) string {
	if r == nil {
		return ""
	}
	var parts []string
	if r.Running {
		parts = append(parts, fmt.Sprintf("running with %s, %s done", r.With, percent(r.Done)))
	}
	if len(r.Behind) > 0 {
		parts = append(parts, "pending with "+strings.Join(r.Behind, ", "))
	}
	last := "no full pass yet"
	if r.LastSeconds >= 0 {
		last = "last full pass " + seconds(r.LastSeconds) + " ago"
	}
	return strings.Join(append(parts, last, fmt.Sprintf("copies repaired: %d here, %d on other members", r.Received, r.Given)), "; ")
}
