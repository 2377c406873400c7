package restore

import (
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
)

// checkStandby returns an error if From or Hold keep the restore from taking over from the name in the configuration.
// Only a term's own name can be replaced, so the result holds until then.
func (x *run) checkStandby(conf *ring.Configuration) error {
	owner, final := conf.Restoring, *conf
	final.Restoring = x.Hold
	switch {
	case x.Hold != "" && (standby.PointOf(x.Hold) == "" || final.Validate() != nil || final.Clearing()):
		return backend.Errorf(backend.Invalid, "", "%.200q describes no standby; nothing was changed", x.Hold)
	case x.From != "" && standby.PointOf(owner) != x.From:
		return backend.Errorf(backend.Conflict, "", "the ring is no longer a standby at the point that these changes follow; nothing was changed")
	case x.Hold != "" && owner != "" && standby.Parse(owner) == nil && !x.Replace:
		return backend.Errorf(backend.Conflict, "", "the ring is being restored or promoted; nothing was changed. Add -replace to make it a standby anyway")
	}
	return nil
}

// patch applies the changes since the standby's point. The ring has served nothing since it was cleared, and every
// earlier update has finished, so there is nothing to clear.
func (x *run) patch() (res Result, err error) {
	res.Keys, _, err = x.fill()
	if err == nil && x.Finish != nil {
		err = x.Finish(x.term)
	}
	return res, x.explain(err)
}
