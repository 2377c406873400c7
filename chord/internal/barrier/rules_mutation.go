//go:build mutation

package barrier

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New(
	"listovervotes", "witnessovervotes", "feedovervotes", "sessionovervotes", "fenceovervotes", "serveovervotes",
	"copyovervotes", "cutovervotes", "recordovervotes", "idleovervotes", "enterwithoutvotes", "volatilevotes",
	"unsynced", "unlogged", "dirtyscan", "dirtyload", "cutunpaused",
	"fenceunflushed", "volatilefence", "volatiletable", "volatiledrop", "unfencedjoiner", "unfencedrepair",
	"unfencedrevert",
	"anyepoch", "epochpassed", "answerunverified", "unpurged", "volatileepoch", "enterunflushed", "copyunpromised",
	"copyunflushed",
	"refillunpromised", "refillself", "absent", "lostballot", "forgetearly",
	"commitfence", "resend",
	"volatilefounder", "forgottenpromises", "forgottenfences", "forgottenvotes", "noreceipt", "lastbatch",
	"volatileseen",
	"lazyreply", "lazyvotes", "lazywatch", "lazyforever",
)

// Holds reports whether a rule is enabled.
func Holds(r Rule) bool { return Rules.Holds(int(r)) }
