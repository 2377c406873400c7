package command

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

func newRing(s *streams) *command {
	c := newCommand(s, "ring", "", "Show key ownership and rebalancing progress")
	c.text = `KEYS is the share of all keys of which the member holds a copy. During a ring
change, it and the number of copies are those after the change, CHANGE shows which
members are joining or leaving, and SYNC shows each member's progress in copying
its new keys. In a ring with zones, ZONE is the zone by which the member's keys
are placed. A ring keeps fewer copies than the setting replicas allows if it has
too few members or zones.

The configuration is "final" between changes and "joint" during one. While it is
joint, both the old and the new owners are responsible for each key.`
	a := addPollingFlags(s, c.flags)
	watch := c.flags.Bool("watch", false, "Refresh every second until the configuration is final")
	c.run = func(ctx context.Context, _ []string) error {
		return a.withClient(func(agent *httpapi.Client) error {
			if *watch {
				return a.watchRing(ctx, agent)
			}
			ring, err := withTimeout(ctx, a, agent.Ring)
			if err != nil {
				return err
			}
			return a.printRing(ring)
		})
	}
	return c
}

// watchRing prints the ring repeatedly until its configuration is final.
func (a *clientFlags) watchRing(ctx context.Context, agent *httpapi.Client) error {
	over := isTerminal(a.stdout) && !a.json
	first := true
	_, err := a.pollRing(ctx, agent, time.Time{}, func(ring *ringadmin.Ring) (bool, error) {
		switch {
		case over: // move the cursor home and clear the screen
			if _, err := io.WriteString(unescaped(a.stdout), "\x1b[H\x1b[J"); err != nil {
				return false, err
			}
		case !first && !a.json:
			if _, err := fmt.Fprintln(a.stdout); err != nil {
				return false, err
			}
		}
		first = false
		return !ring.Joint, a.printRing(ring)
	})
	return err
}

// pollRing fetches the ring every second until f returns true or an error, and returns the last ring. It
// tolerates an unresponsive agent for the length of the timeout. answered is the time of the agent's last
// response.
func (a *clientFlags) pollRing(ctx context.Context, agent *httpapi.Client, answered time.Time, f func(*ringadmin.Ring) (bool, error)) (*ringadmin.Ring, error) {
	again := time.NewTicker(pollInterval)
	defer again.Stop()
	for {
		ring, err := withTimeout(ctx, a, agent.Ring)
		switch {
		case err == nil:
			answered = time.Now()
			if done, err := f(ring); done || err != nil {
				return ring, err
			}
		case ctx.Err() != nil:
			return nil, fmt.Errorf("interrupted; any ring change continues in the background: %w", err)
		case time.Since(answered) >= a.timeout || backend.CodeOf(err) == backend.Invalid:
			return nil, err
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("interrupted; any ring change continues in the background: %w", ctx.Err())
		}
	}
}

func (a *clientFlags) printRing(ring *ringadmin.Ring) error {
	if a.json {
		return printJSON(a.stdout, ring)
	}
	state := "final"
	if ring.Joint {
		state = "joint: change in progress"
	}
	copies := copiesOfEachKey(ring)
	redundancy := fmt.Sprintf("%d copies of each key", copies)
	if copies == 1 {
		redundancy = "1 copy of each key"
	}
	if copies < ring.Replicas {
		redundancy += fmt.Sprintf(" (at most %d)", ring.Replicas)
	}
	_, err := fmt.Fprintf(a.stdout, "ring %s, epoch %d (%s), %s, level %d\n", ring.RingID, ring.Epoch, state, redundancy, ring.Level)
	if err != nil {
		return err
	}
	if ring.Change != "" {
		if _, err := fmt.Fprintf(a.stdout, "change: %s\n", ring.Change); err != nil {
			return err
		}
	}
	if ring.Upgrade != "" {
		if _, err := fmt.Fprintf(a.stdout, "upgrade: %s\n", ring.Upgrade); err != nil {
			return err
		}
	}
	head := []string{"NAME", "ID", zoneColumn, "STATE", "MESH", "TOKENS", "KEYS"}
	if ring.Joint {
		head = append(head, "CHANGE", "SYNC")
	}
	rows := [][]string{head}
	for _, m := range ring.Members {
		zone := m.Zone
		if m.FormerZone != "" {
			zone += " (was " + m.FormerZone + ")"
		}
		row := []string{m.Name, shortID(m.ID), zone, m.State, m.Addr, strconv.Itoa(m.Tokens), percent(m.Share * float64(copies))}
		if ring.Joint {
			row = append(row, m.Change, syncText(m))
		}
		rows = append(rows, row)
	}
	if _, err := fmt.Fprintln(a.stdout); err != nil {
		return err
	}
	return printTable(a.stdout, dropEmptyColumn(rows, zoneColumn))
}

// copiesOfEachKey returns how many members hold each key, once any ring change is complete.
func copiesOfEachKey(ring *ringadmin.Ring) int {
	if ring.Copies > 0 {
		return ring.Copies
	}
	staying := 0
	for _, m := range ring.Members {
		if m.Change != "leaves" {
			staying++
		}
	}
	return min(ring.Replicas, staying)
}
