//go:build mutation

package hosting

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

var ruleNames = [...]string{
	revertMissed:   "revert-missed",
	deposeMissed:   "depose-missed",
	orderTables:    "order-tables",
	revertWithLock: "revert-with-lock",
	retryReversal:  "retry-reversal",
	checkReversal:  "check-reversal",
	keepView:       "keep-view",

	keepShared:     "keep-shared",
	keepRevocation: "keep-revocation",
	deposeParent:   "depose-parent",
	spareTokenUse:  "spare-token-use",
	keepPassword:   "keep-password",
	keepTrim:       "keep-trim",
	deposeTrim:     "depose-trim",

	repeatRefused: "repeat-refused",
	endRefused:    "end-refused",
	keepEssential: "keep-essential",
	sendEssential: "send-essential",
	failNewData:   "fail-new-data",
	spareOverload: "spare-overload",
	limitWaiting:  "limit-waiting",

	fenceOffUnknown:   "fence-off-unknown",
	endUndecided:      "end-undecided",
	validateCommit:    "validate-commit",
	postponeReload:    "postpone-reload",
	compareIdentities: "compare-identities",
	readInTerm:        "read-in-term",
}

// Rules lists the rules that can be disabled.
var Rules = mutation.New(ruleNames[:]...)

func holds(r rule) bool { return Rules.Holds(int(r)) }
