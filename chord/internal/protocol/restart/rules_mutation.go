//go:build mutation

package restart

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("oldboot", "oldmarks", "earlyin", "earlytell")

func holds(r rule) bool { return Rules.Holds(int(r)) }
