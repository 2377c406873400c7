package ui

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestZones shows a ring of six members in three zones, before and after it loses one zone.
func TestZones(t *testing.T) {
	zones := []string{"eu-west-1a", "eu-west-1b", "eu-west-1c"}
	c, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 6, Zones: zones, Patience: limit})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for i, name := range memberNames {
		c.Members[i].Name = name
	}
	require.NoError(t, c.Start(t.Context()))
	api, err := c.Members[0].Client()
	require.NoError(t, err)
	(&ring{Cluster: c, api: api}).put(t, key, "{}")
	b := openBrowser(t, c.Members[0].HTTPAddr)

	b.open(views["ring"])
	b.waitText("the loss of two members, or of any one zone.", "at most 2 in any zone", "eu-west-1b 2 of 2 alive")
	require.Equal(t, zones, bandLabels(b))
	require.Equal(t, 6, eval[int](b, `document.querySelectorAll(".owners .zone").length`), "each member's zone is shown")
	inspectZones(t, b, "zones")

	lost, _ := cluster.SplitZone(c.Members, zones[1])
	for _, m := range lost {
		require.NoError(t, m.Kill())
	}
	b.open(views["ring"])
	b.waitText("All keys are available.", "Down for ", "Zone eu-west-1b is down. No further member may fail.", "eu-west-1b 0 of 2 alive")
	require.Equal(t, []string{zones[0], zones[1] + " is down", zones[2]}, bandLabels(b))
	inspectZones(t, b, "zone-down")
}

// bandLabels returns the labels of the zones in the ring's diagram.
func bandLabels(b *browser) []string {
	return eval[[]string](b, `[...document.querySelectorAll(".disc .label")].map(e => e.textContent)`)
}

// inspectZones checks that the views that show zones are legible and fit a phone, and saves screenshots.
func inspectZones(t *testing.T, b *browser, name string) {
	for view, scheme := range map[string]string{"ring": "light", "members": "dark"} {
		b.emulate(scheme, true)
		b.open(views[view])
		b.waitText("eu-west-1c")
		require.Empty(t, eval[[]string](b, lowContrast), "%s: text that is hard to read", view)
		b.screenshot(name + "-" + view)
		b.do(chromedp.EmulateViewport(390, 1200, chromedp.EmulateMobile))
		require.LessOrEqual(t, eval[int](b, "document.documentElement.scrollWidth"), 390, "%s is too wide", view)
		b.screenshot(name + "-" + view + "-phone")
		b.do(chromedp.EmulateViewport(1280, 800))
	}
}
