package kv

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// minSavedAge leaves out the sessions that are being renewed, so that most members have nothing to save.
const minSavedAge = 10 * time.Second

// saveAges records for how long this member has observed each expiring register. Otherwise each rolling restart would
// begin all lifetimes again, and a key of a day would never expire in a host that is deployed daily.
func (e *expirer) saveAges() {
	ages := store.Ages{}
	for _, lane := range []*expiryLane{e.locks, e.keys} {
		for observed, age := range lane.lifetimes.Ages(e.now()) {
			if age >= minSavedAge {
				ages.Set(observed.Key, observed.Index, age)
			}
		}
	}
	if len(ages) == 0 || e.service.core.DiskStalled() {
		return
	}
	if err := e.service.core.Store.SaveAges(ages); err != nil {
		e.service.core.Log.Warn("could not save the ages of expiring keys and sessions, so they may last longer", "error", err)
	}
}

// restoreAges continues the lifetimes that saveAges has recorded. The time for which the member was down does not count.
func (e *expirer) restoreAges() {
	saved := e.service.core.Store.LoadAges()
	if len(saved) == 0 {
		return
	}
	for _, lane := range []*expiryLane{e.locks, e.keys} {
		lane.lifetimes.Continue(e.now(), saved.Get)
	}
}
