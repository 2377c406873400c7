package ui

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestOutage keeps pages open while a ring of three loses one member after the other.
func TestOutage(t *testing.T) {
	const stale = "This page is out of date. It shows the state of "
	c, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 3, Patience: limit})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for i, m := range c.Members {
		m.Name = memberNames[i]
	}
	require.NoError(t, c.Start(t.Context()))
	b := openBrowser(t, c.Members[0].HTTPAddr)
	b.outage.Store(true)

	b.open(views["ring"])
	b.waitText("Key not found")
	r := &ring{Cluster: c}
	r.api, err = c.Members[0].Client()
	require.NoError(t, err)
	r.put(t, key, "new")
	b.waitText("Open " + key)
	b.waitNoText("Key not found")

	b.open(views["members"])
	b.waitText("Three members, all alive.")
	b.do(chromedp.Focus(chromedp.CSS(`[aria-label="Web UI of lima"]`)))
	require.NoError(t, c.Members[2].Kill())
	b.waitText("Two of three members are alive.")
	require.Equal(t, "Web UI of lima", eval[string](b, "document.activeElement.ariaLabel"))

	require.NoError(t, c.Members[0].Freeze())
	b.waitText(stale, "state unknown", "Try the web UI of lima")
	b.waitNoText("tolerates")
	b.screenshot("stale")
	b.onPhone("stale", func() {})
	require.NoError(t, c.Members[0].Thaw())
	b.waitText("tolerates 0 failures")
	b.waitNoText(stale)

	b.open("/ui/keys")
	require.NoError(t, c.Members[1].Kill())
	b.waitText("unavailable")
	b.navigate(503, chromedp.Reload())
	b.waitText("No quorum.", "unavailable")
	b.press(200, "Ring")
	b.open("/ui/?key=other")
	b.waitText("Too few owners answer to tell whether the key exists.")

	require.NoError(t, c.Members[0].Kill())
	b.waitText(stale, "The agent does not answer.", "state unknown")
}
