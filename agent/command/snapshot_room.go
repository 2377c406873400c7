package command

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// A backup must not fill the disk of a member, which would then refuse writes. A command may reach its agent at any
// address, so once the backup's disk runs low, it asks the ring where the members keep their data.

const (
	// diskQueryTimeout bounds the wait for the other members, and diskAnswerAge is how long the answer stays in use.
	diskQueryTimeout = 3 * time.Second
	diskAnswerAge    = 10 * time.Second
)

// leaveRoom makes a directory leave room for any member on its disk.
func (a *clientFlags) leaveRoom(ctx context.Context, dir *backup.Directory) {
	var asked time.Time
	var hasMember bool
	dir.LeaveRoomIf(func(total uint64) bool {
		if time.Since(asked) >= diskAnswerAge {
			hasMember, asked = a.hasMemberOnDisk(ctx, dir.Path(""), total), time.Now()
		}
		return hasMember
	})
}

// hasMemberOnDisk reports whether a member may keep its data on the disk of a path, which has the given size.
func (a *clientFlags) hasMemberOnDisk(ctx context.Context, path string, total uint64) bool {
	isOnDisk := func(dataDir string) bool {
		_, _, shared := diskspace.Shared(path, dataDir)
		return shared
	}
	if isOnDisk(cmp.Or(a.dataDir, a.environDataDir(), bundle.DataDir)) {
		return true
	}
	nodes, err := a.askForStatuses(ctx)
	if err != nil { // A token that may not ask can still fill the disk. After any other error, the save fails too.
		return backend.CodeOf(err) == backend.Unauthorized
	}
	return slices.ContainsFunc(nodes, func(s *ringadmin.Status) bool {
		// The size tells if the directory is closed to this user, or has another path in the member's container.
		return s != nil && s.DataDir != "" && (s.DiskTotal == total || isOnDisk(s.DataDir))
	})
}

// askForStatuses returns the status of the agent, and those of the members that answer in time.
func (a *clientFlags) askForStatuses(ctx context.Context) (all []*ringadmin.Status, _ error) {
	err := a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		own, err := agent.Status(ctx)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, diskQueryTimeout)
		defer cancel()
		others, _ := agent.Statuses(ctx) // The agent itself is the likeliest to share the disk.
		all = append(slices.Collect(maps.Values(others)), own)
		return nil
	})
	return all, err
}
