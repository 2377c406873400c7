//go:build mutation

package transfer

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("nosync", "copyfew", "learnunheld", "deadleft")

func holds(r rule) bool { return Rules.Holds(int(r)) }
