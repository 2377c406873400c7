package command

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// compactTimeout allows enough time to rewrite a large store on a slow disk.
const compactTimeout = time.Hour

func newCompact(s *streams) *command {
	c := newCommand(s, "compact", "", "Reclaim the disk space of deleted values on one member")
	c.text = `A member reclaims this space automatically within minutes; this command does it
now. It compacts only the agent's own member, so run it against each one. The
member keeps serving requests, and works in steps that fit on a full disk. If you
interrupt the command, the space reclaimed so far stays free.

A value that was deleted with a fence keeps its space until its tombstone is
removed, a few minutes later.`
	a := addClientFlagsTimeout(s, c.flags, compactTimeout, "Time out after this `DURATION`. Default: "+printable.Duration(compactTimeout)).mutating()
	c.run = func(ctx context.Context, _ []string) error {
		return a.withClient(func(agent *httpapi.Client) error {
			report, err := withTimeout(ctx, a, agent.Compact)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, report)
			}
			_, err = fmt.Fprintln(c.stdout, compactText(report))
			return err
		})
	}
	return c
}

func compactText(r *ringadmin.CompactReport) string {
	text := fmt.Sprintf("compacted %q from %s to %s", r.Name, size(float64(r.BytesBefore)), size(float64(r.BytesAfter)))
	if r.DiskTotal > 0 {
		text += fmt.Sprintf("; %s of %s free", size(float64(r.DiskFree)), size(float64(r.DiskTotal)))
	}
	if r.Full {
		text += "\nthe disk is still too full for writes: delete more keys, remove other files or enlarge the disk"
	}
	return text
}
