//go:build mutation

package tombstone

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("gcmajority", "gcpage", "gcepoch", "gcgiven")

func holds(r rule) bool { return Rules.Holds(int(r)) }
