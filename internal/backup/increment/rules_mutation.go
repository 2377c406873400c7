//go:build mutation

package increment

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("incrementcuts", "incrementreread", "incrementmark", "incrementcommit")

func holds(r rule) bool { return Rules.Holds(int(r)) }
