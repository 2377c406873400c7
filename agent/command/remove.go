package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// removeCommand holds the flags of the remove command.
type removeCommand struct {
	*clientFlags
	force, yes, noWait bool
}

func newRemove(s *streams) *command {
	c := newCommand(s, "remove", "NAME...", "Remove permanently failed members from the ring")
	c.text = `The remaining members copy the keys that the removed ones owned. The command waits
for this and shows the progress. It rejects live members; use chord-plugin leave
for those. To remove several members, name them all in one command.

If so many members are down that the ring has lost its quorum, use -force. The
command then reports the share of keys that may lose acknowledged writes, and asks
for confirmation. Every remaining member must be reachable. Run it at one of
them: for a plugin, on its machine with -data-dir.

A removed member that returns discards its data and joins as a new member.`
	c.minArgs, c.maxArgs = 1, ring.MaxMembers
	r := &removeCommand{clientFlags: addPollingFlags(s, c.flags)}
	c.flags.BoolVar(&r.force, "force", false, "Remove the members even though the ring has lost its quorum")
	c.flags.BoolVar(&r.yes, "yes", false, "Skip the confirmation prompt of -force")
	c.flags.BoolVar(&r.noWait, "no-wait", false, "Exit as soon as the removal has started")
	c.run = func(ctx context.Context, names []string) error {
		if r.yes && !r.force {
			return usagef("-yes applies only to -force")
		}
		return r.withClient(func(agent *httpapi.Client) error { return r.run(ctx, agent, names) })
	}
	return c
}

func (r *removeCommand) run(ctx context.Context, agent *httpapi.Client, names []string) error {
	before, err := withTimeout(ctx, r.clientFlags, agent.Ring)
	switch denied := backend.CodeOf(err) == backend.Unauthorized; {
	case denied && r.noWait: // the removal itself needs only operator:write
	case denied:
		return fmt.Errorf("%w. Waiting for the removal needs agent:read; with operator:write alone, add -no-wait. Nothing was changed", err)
	case err != nil:
		return err
	}
	req := ringadmin.RemoveRequest{Names: names, Force: r.force}
	if r.force {
		if err := r.confirm(ctx, agent, req); err != nil {
			return err
		}
		req.Confirm = true
	}
	report, err := withTimeout(ctx, r.clientFlags, func(ctx context.Context) (*ringadmin.RemoveReport, error) { return agent.Remove(ctx, req) })
	if err != nil {
		return err
	}
	if r.noWait {
		if r.force {
			fmt.Fprintln(r.stderr, "note: once the removal has finished, chord-plugin status at each survivor shows whether it has dropped damaged copies")
		}
		if r.json {
			return printJSON(r.stdout, report)
		}
		_, err = fmt.Fprintf(r.stdout, "started removing %s in epoch %d; follow the progress with chord-plugin ring -watch\n", quoted(names), report.Epoch)
		return err
	}
	after, err := r.wait(ctx, agent, before, report, names)
	if err != nil {
		return err
	}
	if r.force {
		r.warnOfDroppedKeys(ctx, agent, after)
	}
	if r.json {
		return printJSON(r.stdout, report)
	}
	_, err = fmt.Fprintf(r.stdout, "removed %s; the ring is now at epoch %d with %s\n", quoted(names), after.Epoch, count(len(after.Members), "member"))
	return err
}

// warnOfDroppedKeys names the keys whose damaged copies the survivors of a forced removal have dropped.
func (r *removeCommand) warnOfDroppedKeys(ctx context.Context, agent *httpapi.Client, after *ringadmin.Ring) {
	statuses, err := withTimeout(ctx, r.clientFlags, agent.Statuses)
	var unknown []string
	for _, m := range after.Members {
		switch s := statuses[m.ID]; {
		case s == nil:
			unknown = append(unknown, m.Name)
		case s.DroppedKeys != "":
			fmt.Fprintf(r.stderr, "warning: %q has dropped its damaged copies of %s. Each has the value of another survivor, or is gone\n",
				m.Name, s.DroppedKeys)
		}
	}
	if len(unknown) == 0 {
		return
	}
	why := "no answer, or the token lacks agent:read there"
	if err != nil {
		why = err.Error()
	}
	fmt.Fprintf(r.stderr, "warning: could not ask %s about dropped copies (%s); run chord-plugin status there\n", quoted(unknown), why)
}

// confirm prints the risk of a forced removal and asks the user to confirm it.
func (r *removeCommand) confirm(ctx context.Context, agent *httpapi.Client, req ringadmin.RemoveRequest) error {
	report, err := withTimeout(ctx, r.clientFlags, func(ctx context.Context) (*ringadmin.RemoveReport, error) { return agent.Remove(ctx, req) })
	if err != nil {
		return err
	}
	if _, err := io.WriteString(r.stderr, riskText(req.Names, report)); err != nil {
		return fmt.Errorf("print the data loss warning: %w", err)
	}
	switch {
	case len(report.Missing) > 0:
		return fmt.Errorf("no response from %s; start each missing member, or remove it too if it has failed permanently. Nothing was changed", quoted(report.Missing))
	case r.yes:
		return nil
	case !isTerminal(r.stdin):
		return usagef("cannot ask for confirmation because standard input is not a terminal; add -yes to remove %s anyway. Nothing was changed", quoted(req.Names))
	}
	return r.askYes(ctx)
}

// riskText describes the consequences of a forced removal.
func riskText(names []string, report *ringadmin.RemoveReport) string {
	var b strings.Builder
	fmt.Fprintf(&b, "This will forcibly remove %s, leaving %s.\n", quoted(names), quoted(report.Survivors))
	if report.AtRisk > 0 {
		share := "Less than 0.1%"
		if report.AtRisk >= 0.001 {
			share = "About " + percent(report.AtRisk)
		}
		fmt.Fprintf(&b, "%s of the keys may lose acknowledged writes, because none of their remaining\n"+
			"owners is guaranteed to have the latest value. Such a key may revert to an older value\n"+
			"or disappear. There is no way to tell afterward which keys were affected.\n"+
			"The same goes for ACL tokens, policies and roles. A deleted token can work again, and one\n"+
			"whose policy is lost has no permissions, so check them afterward.\n", share)
	} else if len(report.Unreadable) == 0 {
		b.WriteString("No acknowledged writes will be lost: enough owners of every key remain.\n" +
			"The exception is damage that the survivors find when they check their disks; this command then names the keys.\n")
	}
	if len(report.Unreadable) > 0 {
		b.WriteString("Damaged copies will be dropped, so these keys may revert to an older value or disappear:\n")
	}
	for _, u := range report.Unreadable {
		fmt.Fprintf(&b, "  %q cannot read %s\n", u.Member, u.Keys)
	}
	if len(report.Disks) > 1 { // A sole survivor has nobody to copy from.
		b.WriteString("The survivors copy the keys that they lack from each other. If one runs out of room,\n" +
			"the ring serves no keys until you enlarge its disk:\n")
		for _, d := range report.Disks {
			fmt.Fprintf(&b, "  %q holds about %d MiB, and has room for %d MiB more\n", d.Member, d.DataBytes>>20, d.RoomBytes>>20)
		}
	}
	return b.String()
}

// wait displays the progress of a removal until it completes, and returns the resulting ring.
func (r *removeCommand) wait(ctx context.Context, agent *httpapi.Client, before *ringadmin.Ring, report *ringadmin.RemoveReport, names []string) (*ringadmin.Ring, error) {
	gone := map[string]bool{} // by ID, because a new member may reuse a name
	for _, m := range before.Members {
		if slices.Contains(names, m.Name) {
			gone[m.ID] = true
		}
	}
	stays := func(ring *ringadmin.Ring) int {
		return slices.IndexFunc(ring.Members, func(m ringadmin.RingMember) bool { return gone[m.ID] })
	}
	p := r.progress()
	after, err := r.pollRing(ctx, agent, time.Now(), func(ring *ringadmin.Ring) (bool, error) {
		// If the agent only learned of the change after it had completed, the report already has the final
		// epoch.
		if !ring.Joint && (ring.Epoch > report.Epoch || stays(ring) < 0) {
			return true, nil
		}
		return false, p.show(time.Now(), changeText(ring))
	})
	if cleared := p.end(); err == nil {
		err = cleared
	}
	if err != nil {
		return nil, err
	}
	if i := stays(after); i >= 0 {
		return nil, fmt.Errorf("%q is still a member in epoch %d: the removal was rolled back. chord-plugin status says why, and the ring tries again by itself", after.Members[i].Name, after.Epoch)
	}
	return after, nil
}

// quoted joins names into a list such as `"a", "b" and "c"`.
func quoted(names []string) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = fmt.Sprintf("%q", name)
	}
	if last := len(all) - 1; last > 0 {
		return strings.Join(all[:last], ", ") + " and " + all[last]
	}
	return strings.Join(all, "")
}

// count formats n with a singular or plural noun.
func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
