//go:build mutation

package pgsocket

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

var ruleNames = [...]string{
	refuseUnknown:   "refuse-unknown",
	grantHeld:       "grant-held",
	tellLoss:        "tell-loss",
	checkHeld:       "check-held",
	expireSilent:    "expire-silent",
	keepUsed:        "keep-used",
	holdUntilUnlock: "hold-until-unlock",
	awaitStepDown:   "await-step-down",
	abortTakeover:   "abort-takeover",
	needHangUp:      "need-hang-up",
	spareDroppedTx:  "spare-dropped-tx",
	needLastConn:    "need-last-conn",
	oneHost:         "one-host",
	unsealWithLock:  "unseal-with-lock",
	stopLeases:      "stop-leases",
	stopLeasesLate:  "stop-leases-late",
	awaitStartup:    "await-startup",

	killBeforeExpiry:   "kill-before-expiry",
	lengthenFirst:      "lengthen-first",
	keepUncertainShort: "keep-uncertain-short",
	tellBeforeRelease:  "tell-before-release",
	endLongLock:        "end-long-lock",
	lengthenLate:       "lengthen-late",
	confirmAnswer:      "confirm-answer",
	ownSessionOnly:     "own-session-only",
	spareTakeover:      "spare-takeover",
	spareIndispensable: "spare-indispensable",

	txTerm:            "tx-term",
	sameTerm:          "same-term",
	termHeld:          "term-held",
	unknownPast:       "unknown-past",
	awaitWrites:       "await-writes",
	prefixFence:       "prefix-fence",
	limitBacklog:      "limit-backlog",
	awaitBacklog:      "await-backlog",
	tellBeforeFailure: "tell-before-failure",

	awaitReceipt:      "await-receipt",
	checkDiscarded:    "check-discarded",
	checkCanceled:     "check-canceled",
	checkEarlyCancel:  "check-early-cancel",
	doubtLostCancel:   "doubt-lost-cancel",
	boundReceipt:      "bound-receipt",
	checkLateCancel:   "check-late-cancel",
	probeDrain:        "probe-drain",
	revertOnlyPgx:     "revert-only-pgx",
	deposeOtherDriver: "depose-other-driver",
	readAfterAnswer:   "read-after-answer",
	writeAfterAnswer:  "write-after-answer",

	tellDiverged:   "tell-diverged",
	refuseDiverged: "refuse-diverged",
	storeApplied:   "store-applied",
	keepApplied:    "keep-applied",
	deposeUnstored: "depose-unstored",
	deposeRefused:  "depose-refused",
	deposeDropped:  "depose-dropped",

	storeNewKey:           "store-new-key",
	tellSecretFromSetting: "tell-secret-from-setting",
	trustTransactions:     "trust-transactions",
	keepRotation:          "keep-rotation",
	keepTermOfRotation:    "keep-term-of-rotation",

	askHolder:          "ask-holder",
	recheckLock:        "recheck-lock",
	relayAfterAnswer:   "relay-after-answer",
	followTold:         "follow-told",
	reloadAfterRestart: "reload-after-restart",

	deposeAbandoned: "depose-abandoned",
	deposeCanceled:  "depose-canceled",
}

// Rules lists the rules that can be disabled.
var Rules = mutation.New(ruleNames[:]...)

func holds(r rule) bool { return Rules.Holds(int(r)) }
