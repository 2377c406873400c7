//go:build mutation

package pgsocket

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

func init() {
	flag.Func("rule", "disable this rule", func(name string) error {
		mutation.Break(name, Rules, hosting.Rules)
		return nil
	})
}

// caughtBy names the test that fails without each rule.
var caughtBy = map[string]string{
	"refuse-unknown":    "TestHolderFromBeforeARestartCannotWrite",
	"grant-held":        "TestLostLockIsNotGranted",
	"tell-loss":         "TestLostLockFailsItsCheck",
	"check-held":        "TestLostLockFailsItsCheck",
	"expire-silent":     "TestSilentHolderLosesTheLockForGood",
	"keep-used":         "TestAbandonedGrantIsTakenBack",
	"hold-until-unlock": "TestDeposedServerKeepsTheLockUntilItStepsDown",
	"await-step-down":   "TestStoppingAgentLetsTheHostStepDown",
	"abort-takeover":    "TestStoppingAgentAbortsALongTakeover",
	"need-hang-up":      "TestClosedConnectionsDoNotEndATerm",
	"spare-dropped-tx":  "TestDroppedTransactionDoesNotEndATerm",
	"need-last-conn":    "TestBrokenConnectionDoesNotEndATerm",
	"one-host":          "TestOthersDoNotDisturbTheHost",
	"unseal-with-lock":  "TestUnsealNeedsTheLock",
	"stop-leases":       "TestLeaseLoadingEndsBeforeTheStepDown",
	"stop-leases-late":  "TestLeaseLoadingEndsAfterALongPause",
	"await-startup":     "TestPausedHostCanFinishConnecting",

	"kill-before-expiry":   "TestDeadmanFiresBeforeTheSuccessorIsActive",
	"lengthen-first":       "TestHostIsToldBeforeItsSuccessorIsActive",
	"keep-uncertain-short": "TestUnconfirmedShortLockCounts",
	"tell-before-release":  "TestLeaseLoadingDelaysTheSuccessor",
	"end-long-lock":        "TestMirrorEndsWithTheShortLock",
	"lengthen-late":        "TestHostWithAFullPoolIsToldInTime",
	"confirm-answer":       "TestHostWithAFullPoolIsToldInTime",
	"own-session-only":     "TestCopiedShortLockEndsNoTerm",
	"spare-takeover":       "TestDeadmanWaitsForTheTakeover",
	"spare-indispensable":  "TestDeadmanSparesAnIndispensableMember",

	"tx-term":       "TestTransactionEndsWithItsTerm",
	"same-term":     "TestStandbysTransactionDoesNotCommitInATerm",
	"term-held":     "TestDeposedServerKeepsTheLockUntilItStepsDown",
	"unknown-past":  "TestHolderFromBeforeARestartCannotWrite",
	"await-writes":  "TestNextTermWaitsForWrites",
	"prefix-fence":  "TestFenceAppliesToAllWritesOfOneKeyspace",
	"limit-backlog": "TestAbandonedWritesLeaveRoomForOtherRequests",

	"await-backlog":       "TestRevocationWaitsForTheBacklog",
	"tell-before-failure": "TestHostIsToldBeforeARevocationFails",

	"repeat-refused": "TestRefusedWrite",
	"end-refused":    "TestRefusedWrite",
	"keep-essential": "TestRefusedWrite",
	"fail-new-data":  "TestRefusedWrite",
	"spare-overload": "TestSheddingCausesNoFailover",
	"limit-waiting":  "TestSheddingCausesNoFailover",
	"send-essential": "TestAbandonedRevocationIsStoredAfterItsTurn",

	"await-receipt":       "TestFateOfAnAnswer",
	"check-discarded":     "TestFateOfAnAnswer",
	"check-canceled":      "TestFateOfAnAnswer",
	"check-early-cancel":  "TestFateOfAnAnswer",
	"doubt-lost-cancel":   "TestFateOfAnAnswer",
	"bound-receipt":       "TestFateOfAnAnswer",
	"check-late-cancel":   "TestFateOfAnAnswer",
	"probe-drain":         "TestFateOfAnAnswer",
	"revert-only-pgx":     "TestFateOfAnAnswer",
	"depose-other-driver": "TestFateOfAnAnswer",
	"read-after-answer":   "TestRequestsWaitForAnsweredWrites",
	"write-after-answer":  "TestRequestsWaitForAnsweredWrites",

	"tell-diverged":   "TestFateOfAnAnswer",
	"refuse-diverged": "TestAbandonedKeyEndsTheTerm",
	"store-applied":   "TestAbandonedSettingIsStoredAfterItsTurn",
	"keep-applied":    "TestWhichAbandonedWritesAreReverted",
	"depose-unstored": "TestAbandonedSettingThatIsRefusedEndsTheTerm",
	"depose-refused":  "TestRefusedKeyEndsTheTerm",
	"depose-dropped":  "TestAbandonedKeyEndsTheTerm",

	"store-new-key":            "TestAbandonedNewKeyEndsNoTerm",
	"tell-secret-from-setting": "TestAbandonedSecretOfAnyNameIsReverted",
	"trust-transactions":       "TestAbandonedSecretOfAnyNameIsReverted",
	"keep-rotation":            "TestAbandonedRootCredentialStays",
	"keep-term-of-rotation":    "TestAbandonedRootCredentialStays",

	"ask-holder":           "TestStandbyReadsNoWriteThatIsReverted",
	"recheck-lock":         "TestStandbyNoticesTheFirstActiveServer",
	"revert-with-lock":     "TestReversalEndsWithTheLock",
	"relay-after-answer":   "TestStandbyReadsEveryAnsweredWrite",
	"follow-told":          "TestStandbyFollowsTheActiveServerThatItIsTold",
	"postpone-reload":      "TestStandbyDoesNotReloadWhileTheActiveServerMayBeDead",
	"compare-identities":   "TestStandbyReloadsAfterAChangeThatItHasNotRead",
	"reload-after-restart": "TestStandbyReloadsAfterItsAgentsRestart",

	"depose-abandoned": "TestAbandonedCockroachWriteEndsTheTerm",
	"depose-canceled":  "TestAbandonedCockroachWriteEndsTheTerm",

	"revert-missed":  "TestWhichAbandonedWritesAreReverted",
	"depose-missed":  "TestWhichAbandonedWritesAreReverted",
	"order-tables":   "TestSecondAttemptToAddARowWaitsForTheFirst",
	"retry-reversal": "TestRefusedReversal",
	"check-reversal": "TestRefusedReversal",
	"keep-view":      "TestReversalWithoutAMirrorEndsTheTerm",

	"keep-shared":     "TestWhichAbandonedWritesAreReverted",
	"keep-revocation": "TestAbandonedRevocationOfAParentEndsTheTerm",
	"depose-parent":   "TestAbandonedRevocationOfAParentEndsTheTerm",
	"spare-token-use": "TestAbandonedRevocationStays",
	"keep-password":   "TestAbandonedRootPasswordStays",
	"keep-trim":       "TestAbandonedEndOfATrimStays",
	"depose-trim":     "TestAbandonedTrimEndsTheTerm",

	"fence-off-unknown": "TestFailedWriteCannotLandLater",
	"end-undecided":     "TestUndecidedWriteEndsTheTerm",
	"validate-commit":   "TestCommitConflictsWithAKeyThatItsListingLacks",
	"read-in-term":      "TestReadsWithoutAMirrorEndWithTheirTerm",
}

// runAlone runs a test in another process, whose failure does not fail this one. A test that hangs reports nothing.
func runAlone(t *testing.T, test, rule string) string {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=1m", "-test.run=^"+test+"$", "-rule="+rule)
	out, _ := cmd.CombinedOutput() // The output has the result.
	return string(out)
}

// TestMutations requires that the test of each rule passes with it, and fails without it.
func TestMutations(t *testing.T) {
	rules := slices.Concat(Rules.Names(), hosting.Rules.Names())
	require.NotContains(t, rules, "", "rules_mutation.go must name every rule of rule.go")
	for rule := range caughtBy {
		require.Contains(t, rules, rule)
	}
	baselines := map[string]func() string{}
	for _, test := range caughtBy {
		baselines[test] = sync.OnceValue(func() string { return runAlone(t, test, "") })
	}
	for _, rule := range rules {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			test, ok := caughtBy[rule]
			require.True(t, ok, "the rule has no test; add one to caughtBy")
			require.Contains(t, baselines[test](), "\n--- PASS: "+test+" (")
			require.Contains(t, runAlone(t, test, rule), "\n--- FAIL: "+test+" (")
		})
	}
}
