package txnsim

import (
	"runtime/debug"
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(scheduler.GCPercent)
	m.Run()
}
