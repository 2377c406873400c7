package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

func newZones(s *streams) *command {
	c := newCommand(s, "zones", "", "List the ring's zones and pending changes to them")
	c.text = `Shows the zones by which the ring places its keys, and which of them are down. It
also shows each member whose zone setting is not in force, and any change that waits
for zones confirm.`
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			report, err := agent.Zones(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, report)
			}
			return printZoneReport(c.stdout, report)
		})
	}
	return c
}

func printZoneReport(w io.Writer, report *ringadmin.ZoneReport) error {
	summary := "the ring has no zones"
	if len(report.Zones) > 0 {
		if err := printZoneMembers(w, report.Zones); err != nil {
			return err
		}
		summary = "\n" + count(len(report.Zones), "zone")
	}
	lines := []string{fmt.Sprintf("%s; copies of each key: %d", summary, report.Copies)}
	for _, zone := range report.Down {
		lines = append(lines, fmt.Sprintf("! zone %s is down; chord-plugin status shows what that means for the ring", printable.Line(zone)))
	}
	for _, text := range report.Pending {
		lines = append(lines, "pending: "+printable.Line(text))
	}
	if report.Unconfirmed != nil {
		lines = append(lines, "! "+printable.Line(report.Unconfirmed.Message))
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

func printZoneMembers(w io.Writer, zones []ringadmin.ZoneMembers) error {
	rows := [][]string{{"ZONE", "MEMBERS"}}
	for _, z := range zones {
		rows = append(rows, []string{z.Name, strings.Join(z.Members, ", ")})
	}
	return printTable(w, rows)
}

// zonesConfirmCommand holds the flags of zones confirm.
type zonesConfirmCommand struct {
	*clientFlags
	yes, noWait bool
}

// zonesConfirmedJSON is the -json output of zones confirm.
type zonesConfirmedJSON struct {
	Epoch  uint64                `json:"epoch"`
	Change *ringadmin.ZoneChange `json:"change"`
}

func newZonesConfirm(s *streams) *command {
	c := newCommand(s, "zones confirm", "[ID]", "Accept a change of zones that lowers the number of copies")
	c.text = `Uneven zones can lower the number of copies. Five members in zones of 3, 1 and 1
keep three, and then tolerate the loss of any one zone but not of any two members.
Such a change waits until you add members or confirm it.

ID names the change, as status and zones show it. The confirmation applies to no
other change. Without ID, the command shows the change that is waiting and asks.
It then waits for the members to copy their keys, and shows the progress.`
	c.maxArgs = 1
	z := &zonesConfirmCommand{clientFlags: addPollingFlags(s, c.flags)}
	c.flags.BoolVar(&z.yes, "yes", false, "Confirm whichever change is waiting, without asking")
	c.flags.BoolVar(&z.noWait, "no-wait", false, "Exit as soon as the change has started")
	c.run = func(ctx context.Context, args []string) error {
		if z.yes && len(args) > 0 {
			return usagef("give either ID or -yes")
		}
		return z.withClient(func(agent *httpapi.Client) error { return z.run(ctx, agent, args) })
	}
	return c
}

func (z *zonesConfirmCommand) run(ctx context.Context, agent *httpapi.Client, args []string) error {
	report, err := withTimeout(ctx, z.clientFlags, agent.Zones)
	if err != nil {
		return err
	}
	change := report.Unconfirmed
	switch {
	case change == nil:
		return errors.New("no change of zones is waiting for confirmation; nothing was changed")
	case len(args) > 0 && args[0] != change.ID:
		return fmt.Errorf("another change is waiting, so nothing was confirmed: %s", change.Message)
	}
	if err := z.show(change); err != nil {
		return err
	}
	if len(args) == 0 && !z.yes {
		if !isTerminal(z.stdin) {
			return usagef("cannot ask for confirmation because standard input is not a terminal; run chord-plugin zones confirm %s. Nothing was changed", change.ID)
		}
		if err := z.askYes(ctx); err != nil {
			return err
		}
	}
	epoch, err := withTimeout(ctx, z.clientFlags, func(ctx context.Context) (uint64, error) { return agent.ConfirmZones(ctx, change.ID) })
	if err != nil {
		return err
	}
	result := fmt.Sprintf("started the change in epoch %d; follow the progress with chord-plugin ring -watch", epoch)
	if !z.noWait {
		if epoch, err = z.wait(ctx, agent, change, epoch); err != nil {
			return err
		}
		result = fmt.Sprintf("the ring is now at epoch %d with %s and %d copies of each key", epoch, count(len(change.Zones), "zone"), change.CopiesAfter)
	}
	if z.json {
		return printJSON(z.stdout, zonesConfirmedJSON{epoch, change})
	}
	_, err = fmt.Fprintln(z.stdout, result)
	return err
}

// show prints the consequences of a change.
func (z *zonesConfirmCommand) show(change *ringadmin.ZoneChange) error {
	if _, err := fmt.Fprintf(z.stderr, "Change %s lowers the copies of each key from %d to %d, and results in these zones:\n", change.ID, change.CopiesBefore, change.CopiesAfter); err != nil {
		return err
	}
	return printZoneMembers(z.stderr, change.Zones)
}

// wait displays the progress of a change that started in an epoch until it completes, and returns the
// resulting epoch.
func (z *zonesConfirmCommand) wait(ctx context.Context, agent *httpapi.Client, change *ringadmin.ZoneChange, started uint64) (uint64, error) {
	p := z.progress()
	after, err := z.pollRing(ctx, agent, time.Now(), func(ring *ringadmin.Ring) (bool, error) {
		if !ring.Joint && ring.Epoch >= started {
			return true, nil
		}
		return false, p.show(time.Now(), changeText(ring))
	})
	if cleared := p.end(); err == nil {
		err = cleared
	}
	if err != nil {
		return 0, err
	}
	report, err := withTimeout(ctx, z.clientFlags, agent.Zones)
	if err != nil {
		return 0, err
	}
	if !slices.EqualFunc(report.Zones, change.Zones, ringadmin.ZoneMembers.Equal) {
		return 0, fmt.Errorf("the ring has other zones in epoch %d: the change was rolled back, or another one followed it; check chord-plugin zones", after.Epoch)
	}
	return after.Epoch, nil
}
