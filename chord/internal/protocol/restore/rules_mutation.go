//go:build mutation

package restore

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("anyowner", "checkserving", "trustchecker", "leftovers", "oldfences")

func holds(r rule) bool { return Rules.Holds(int(r)) }
