//go:build mutation

package reconfig

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("endbyold", "endearly", "undoended", "noflush", "nopurge", "forcedearly", "forcedbehind", "endunentered")

func holds(r rule) bool { return Rules.Holds(int(r)) }
