//go:build mutation

package ring

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("nozonecap", "countmembers", "countzones", "nojoint")

func holds(r rule) bool { return Rules.Holds(int(r)) }
