package snapshot

import (
	"context"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// keyOverhead is about what a member stores for a key besides its name and value: ballots, and an index entry.
const keyOverhead = 100

// checkRoom returns an error if some of a snapshot's keys would find no quorum of owners with room, even after the
// ring's keys have been deleted.
func (s *Snapshotter) checkRoom(ctx context.Context, opts ringadmin.RestoreOptions) error {
	statuses, err := s.health.Disks(ctx)
	if err != nil {
		return err
	}
	placement := s.core.State().Placement
	side := placement.Configuration().New
	allCopies := (float64(opts.Bytes) + float64(opts.Keys)*keyOverhead) * float64(side.Copies())

	var unable []ring.Member
	var shortages []string
	for i, share := range placement.Shares() {
		member := side.Members[i]
		status := statuses[member.ID.String()]
		if status == nil {
			unable = append(unable, member)
			continue
		}
		if missing := missingSpace(status, uint64(allCopies*share)); missing > 0 {
			unable = append(unable, member)
			shortages = append(shortages, fmt.Sprintf("%q lacks about %d MiB", member.Name, missing>>20+1))
		}
	}
	if len(shortages) == 0 || side.Tolerates(unable) {
		return nil
	}
	return backend.Errorf(backend.TooLarge, "", "by an estimate, the snapshot does not fit on the members' disks: %s; "+phrase.NothingChanged+". "+
		"Enlarge the disks, or restore into a new ring. To try anyway, save the current keys, and add -ignore-space", strings.Join(shortages, ", "))
}

// missingSpace returns how much more space a member needs to replace its data with tables of the given size.
func missingSpace(s *ringadmin.Status, tables uint64) uint64 {
	if s.DiskTotal == 0 { // It cannot measure its disk, or its memory.
		return 0
	}
	logs := min(store.Space{Total: s.DiskTotal}.LogBytes(), tables) // They grow with what is written.
	need := tables + logs + diskspace.Reserve(s.DiskTotal, tables) + diskspace.MinFree(s.DiskTotal)
	return need - min(need, s.DiskFree+s.DiskBytes)
}
