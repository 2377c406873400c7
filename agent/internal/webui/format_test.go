package webui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

func TestIndentedIsBounded(t *testing.T) {
	require.Equal(t, "{\n  \"a\": [\n    1\n  ]\n}", indented([]byte(`{"a":[1]}`)))
	require.NotEmpty(t, indented([]byte(`["\"`+strings.Repeat("[,", 20000)+`"]`)), "brackets in a string do not count as nesting")
	shown := 0
	for depth := 1; depth < 10000; depth *= 2 {
		text := indented([]byte(strings.Repeat("[", depth) + strings.Repeat("0,", 10000) + "0" + strings.Repeat("]", depth)))
		require.LessOrEqual(t, len(text), maxIndented)
		if text != "" {
			shown = depth
		}
	}
	require.Equal(t, 16, shown)
}

func TestDiffLinesIsBounded(t *testing.T) {
	require.Equal(t, []line{{"", "a", false}, {" ", "b", true}}, diffLines("a\n b\n", "b\na"))
	lines := diffLines(strings.Repeat("\n", 100*maxLines)+"end", "")
	require.Len(t, lines, maxLines+1)
	require.Equal(t, strings.Repeat("\n", 99*maxLines)+"end", lines[maxLines].Text, "nothing is left out")
}

func TestPartsAreBounded(t *testing.T) {
	require.Equal(t, []part{{"a", "a/"}, {"", "a//"}, {"b", "a//b/"}}, partsOf("a//b/c"))
	parts := partsOf(strings.Repeat("a/", maxParts+1))
	require.Len(t, parts, maxParts)
	require.Equal(t, part{"a/a", "a/a/"}, parts[0])
}

func TestFormatKeyCount(t *testing.T) {
	require.Equal(t, "1 key", formatKeyCount(&ringadmin.Status{Keys: 1, KeysExact: true}))
	require.Equal(t, "1,175 keys", formatKeyCount(&ringadmin.Status{Keys: 1175, KeysExact: true}))
	require.Equal(t, "about 1,200 keys (estimate)", formatKeyCount(&ringadmin.Status{Keys: 1175}))
}

func TestAxisTop(t *testing.T) {
	for peak, want := range map[float64]float64{0: 1, 0.003: 0.1, 0.33: 0.4, 1: 1, 4.1: 6, 81: 100, 1000: 1000, 12345: 20000} {
		require.InEpsilon(t, want, axisTop(peak), 1e-9, "%v", peak)
	}
}

func TestSentence(t *testing.T) {
	f := &frame{Members: []*member{{RingMember: ringadmin.RingMember{Name: "oslo"}}}}
	require.Equal(t, "Members go after 1 hour 30 minutes of downtime.", f.Sentence("members go after 1h30m0s of downtime"))
	require.Equal(t, "oslo has no zone.", f.Sentence("oslo has no zone"))
	require.Equal(t, "snapshot_dir is full.", f.Sentence("snapshot_dir is full."))
}
