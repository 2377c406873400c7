//go:build mutation

package session

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("otherclock", "anyindex", "noslack", "enduncond", "forgetunswept")

func holds(r rule) bool { return Rules.Holds(int(r)) }
