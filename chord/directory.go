package chord

import (
	"context"
	"io"

	"github.com/chord-plugin/chord-plugin/chord/internal/salvage"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// RetiredFile is the name of the file that marks the data directory of a member that has left its ring.
const RetiredFile = store.RetiredName

var (
	// ErrInUse means that another process has the data directory open.
	ErrInUse = store.ErrInUse
	// ErrDamaged means that a data directory has lost data.
	ErrDamaged = store.ErrDamaged
)

// InspectDataDir returns the error with which a member would reject the entries or the format of an existing directory.
// It neither locks nor changes the directory, which may be in use.
func InspectDataDir(dir string) error { return store.Inspect(dir) }

// A SalvageFinding is a line of the report of Salvage.
type SalvageFinding = salvage.Finding

// Salvage writes a snapshot of what the data directories of stopped members still hold, and passes what it had to skip
// or decide to report. It changes no directory. The snapshot names version as the program that wrote it.
func Salvage(ctx context.Context, w io.Writer, dirs []string, version string, report func(SalvageFinding)) error {
	return salvage.Write(ctx, w, dirs, version, report)
}
