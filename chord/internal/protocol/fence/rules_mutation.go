//go:build mutation

package fence

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("fencemajority", "nosettle", "lateinstall")

func holds(r rule) bool { return Rules.Holds(int(r)) }
