package httpapi

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/harness/hostload"
)

// backend.Modify, Follow and Lead work over HTTP, which has neither short locks nor entries in its change feed.
func TestServiceOverHTTP(t *testing.T) {
	n := serve(t, nil)
	load := hostload.New(t)
	first := load.Start("first", n.client())
	load.AwaitProgress(first)
	second := load.Start("second", n.client())
	load.AwaitProgress(first, second)
	first.Stop()
	load.AwaitProgress(second)
	load.Check(n.client())
}
