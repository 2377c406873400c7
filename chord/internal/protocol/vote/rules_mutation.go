//go:build mutation

package vote

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New(
	"votevolatile", "votesameballot", "votemajority", "voteonerefusal", "votenever", "voteapplied", "voteforgetstatus", "votelowballot",
	"voteepoch", "votebarrier", "votebarrierepoch", "votesuspend", "votedropearly", "voteforceddrop", "voteforcedkeep",
	"voteeverykey", "votereceipt", "votekeepreceipt", "voteforcedalone", "partfence", "pollearly",
	"votelazyclose", "votepartyreads", "votepartyfences", "votepartyindexes",
)

func holds(r rule) bool { return Rules.Holds(int(r)) }
