//go:build mutation

package txn

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled, most of them under the names that the executable model uses.
var Rules = mutation.New(
	"createlate", "novalidate", "forgetfirst", "nolistcheck", "ignoreintent", "onepass", "statusafter", "nonudge",
	"absentold", "statusperkey", "applyearly", "manymoments", "placeagain",
	"deadholder", "listdeadholder", "noalive", "sessionatcommit", "nolockdelay", "locktombstone",
	"movedpending", "movedfrozen", "heldread",
	"partslate", "partfirst", "deaf", "nudgeislife", "nomemory", "onefence",
	"batchnoreads", "batchnosessions", "batchnofences", "peekedfault", "peekedstamp", "peekeddelay",
	"foldernoproof", "folderintent", "folderrecreated", "folderdeletes",
)

func holds(r rule) bool { return Rules.Holds(int(r)) }
