package command

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

func newLeave(s *streams) *command {
	c := newCommand(s, "leave", "", "Gracefully remove the agent's member from the ring")
	c.text = `The member hands its keys over to the others and keeps serving requests meanwhile.
The time this takes depends on the amount of data; progress is shown on standard
error. Interrupting the command does not cancel the leave.

Afterward, an agent empties its data directory and exits. It refuses to start there
again until you give it a new -rejoin label, or entirely different seeds.

A plugin keeps serving its host as a client, and empties its data directory when the
host stops. Stop the host or reconfigure it: with the same settings, the plugin's next
start makes it a member again, and the host also restarts a plugin that has died.

The emptied directory keeps a file named NO_BOOTSTRAP. While that file exists, a node
in this directory can join a ring, but does not bootstrap a new one.

A member that is only stopped by a signal keeps its place and its data. To remove a
dead member, use chord-plugin remove.`
	a := addClientFlagsTimeout(s, c.flags, defaultTimeout, "Time out if the agent does not answer the first request within this `DURATION`. Default: "+defaultTimeout.String())
	c.run = func(ctx context.Context, _ []string) error {
		return a.withClient(func(agent *httpapi.Client) error {
			before, err := withTimeout(ctx, a, agent.Status)
			if err != nil {
				return err
			}
			if err := a.checkCopiesWithout(ctx, agent, before); err != nil {
				return err
			}
			if err := a.leave(ctx, agent); err != nil {
				return err
			}
			if before.Hosted {
				fmt.Fprint(c.stderr, hostedLeaveNote)
			}
			if a.json {
				return printJSON(c.stdout, map[string]any{"name": before.Name, "ring_id": before.RingID, "left": true})
			}
			_, err = fmt.Fprintf(c.stdout, "%q has left ring %s\n", before.Name, before.RingID)
			return err
		})
	}
	return c
}

// hostedLeaveNote tells the operator what remains to be done after a host's member has left.
const hostedLeaveNote = `note: this member belongs to a host, which keeps running and now uses the ring as a client.
To retire the server, stop the host; that empties the data directory. To keep the host as a client,
remove data_dir, expect and the other member settings from its configuration, and set seeds.
With unchanged settings, the next start of the host or its plugin joins the ring again as a member,
or waits until it finds the ring.
`

// checkCopiesWithout warns if the ring's zones would allow fewer copies once a member has left, and returns an
// error if some of those copies would be on members that are down. The member itself makes no such check,
// because it also leaves when it is about to stop, and then staying in the ring could cost the quorum.
func (a *clientFlags) checkCopiesWithout(ctx context.Context, agent *httpapi.Client, leaver *ringadmin.Status) error {
	if leaver.Zones == nil {
		return nil
	}
	current, err := withTimeout(ctx, a, agent.Ring)
	if err != nil {
		return err
	}
	before, after := ring.Side{Replicas: current.Replicas}, ring.Side{Replicas: current.Replicas}
	var down []string
	for _, m := range current.Members {
		if m.Change == "leaves" {
			continue
		}
		before.Members = append(before.Members, ring.Member{Zone: m.Zone})
		if m.ID == leaver.ID {
			continue
		}
		after.Members = append(after.Members, ring.Member{Zone: m.Zone})
		if m.State != "alive" && m.State != "suspect" {
			down = append(down, m.Name)
		}
	}
	if after.Copies() >= min(before.Copies(), len(after.Members)) {
		return nil
	}
	if len(down) > 0 {
		slices.Sort(down)
		return fmt.Errorf("without %q, the zones would allow %d copies of each key instead of %d, some of them on members that are down; start those members, or remove them first: chord-plugin remove %s. Nothing was changed",
			leaver.Name, after.Copies(), before.Copies(), shell.Operands(down...))
	}
	_, err = fmt.Fprintf(a.stderr, "warning: without %q, the zones allow %d copies of each key instead of %d\n", leaver.Name, after.Copies(), before.Copies())
	return err
}

// leave asks the member to leave the ring and displays its progress.
func (a *clientFlags) leave(ctx context.Context, agent *httpapi.Client) error {
	watching, left := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		defer left()
		result <- agent.Leave(ctx)
	}()
	p := a.progress()
	_, err := a.pollRing(watching, agent, time.Now(), func(ring *ringadmin.Ring) (bool, error) {
		return false, p.show(time.Now(), changeText(ring))
	})
	if watching.Err() == nil {
		// The leave continues regardless, and its own response decides the outcome.
		fmt.Fprintf(a.stderr, "progress is no longer available: %v\n", err)
	}
	err = <-result
	if cleared := p.end(); err == nil {
		err = cleared
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("interrupted; the member is still leaving: %w", err)
	}
	return err
}
