package listing

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestKeyList compares a keyList with a map, adding both whole pages and single keys.
func TestKeyList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l keyList
		want, end := map[string]bool{}, 0
		name := func(i int) string { return fmt.Sprintf("%04d", i) }
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			key := name(rapid.IntRange(0, end+1).Draw(t, "key"))
			require.Equal(t, want[key], l.get(key) != nil, key)
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0:
				var page []knownKey
				for range rapid.IntRange(0, 5).Draw(t, "page") {
					end += rapid.IntRange(2, 4).Draw(t, "gap")
					page, want[name(end)] = append(page, knownKey{key: name(end)}), true
				}
				l.extend(page)
			case 1:
				l.remove(key)
				delete(want, key)
			default:
				if l.get(key) == nil {
					l.put(knownKey{key: key})
				}
				want[key], end = true, end+1
			}
			var all, back []string
			for k := range l.all {
				all = append(all, k.key)
			}
			for k := range l.backward {
				back = append([]string{k.key}, back...)
			}
			require.Equal(t, slices.Sorted(maps.Keys(want)), all)
			require.Equal(t, all, back)
			require.Equal(t, len(all), l.len)
			for k := range l.all {
				require.Same(t, k, l.get(k.key))
				break
			}
		}
	})
}
