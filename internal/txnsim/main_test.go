package txnsim

import (
	"runtime/debug"
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/kernel"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(kernel.GCPercent)
	m.Run()
}
