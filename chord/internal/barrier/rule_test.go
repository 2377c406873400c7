package barrier_test

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// checks holds tests by name.
type checks map[string]func(t *testing.T)

// each returns a check for each request.
func each(name string, check func(t *testing.T, r request), requests ...request) checks {
	all := checks{}
	for _, r := range requests {
		all[r.name+" "+name] = func(t *testing.T) { check(t, r) }
	}
	return all
}

// inVirtualTime returns a check that runs in virtual time.
func inVirtualTime(check func(t *testing.T)) func(t *testing.T) {
	return func(t *testing.T) { ringtest.Virtual(t, check) }
}

// checksOf lists the checks of each rule. Every one of them must fail without that rule; see TestMutations.
var checksOf = [barrier.Count]checks{
	barrier.ListVotes:    each("awaits votes", awaitsVotes, listScan, listChanges),
	barrier.WitnessVotes: {"witness reports an open vote": witnessReportsVote},
	barrier.FeedVotes:    each("awaits votes", awaitsVotes, feedLog, feedCells),
	barrier.SessionVotes: each("awaits votes", awaitsVotes, sessionKeys),
	barrier.FenceVotes:   {"fence awaits votes": fenceAwaitsVotes},
	barrier.SourceVotes:  each("awaits votes", sourceAwaitsVotes, copyPage, copyPageOfKeys),
	barrier.CopierVotes:  {"copier awaits votes": copierAwaitsVotes},
	barrier.CutVotes:     each("awaits votes", awaitsVotes, pauseAndView),
	barrier.RecordVotes:  {"stale record reports an open vote": recordReportsVote},
	barrier.IdleVotes:    {"replica awaits votes": replicaAwaitsVotes},
	barrier.EnterVotes:   {"ring change stops votes": ringChangeStopsVotes},
	barrier.StoreVotes:   {"vote is durable": voteIsDurable, "vote outlasts a lazy close": inVirtualTime(voteOutlastsLazyClose)},

	barrier.Sync:        {"put is durable": putIsDurable},
	barrier.Log:         {"put is logged": putIsLogged, "copy is logged": copyIsLogged},
	barrier.ScanDurable: each("awaits the sync", awaitsSync, listScan, feedLog, feedCells, sessionKeys, copyPage, copyCells, digest, fencedCells, fencedSums),
	barrier.LoadDurable: each("awaits the sync", awaitsSync, listChanges, copyPageOfKeys, inspect, pauseAndView),
	barrier.CutPause:    {"cut pauses the shards": cutPausesShards},

	barrier.FenceFlush:   {"fence awaits accepts": fenceAwaitsAccepts},
	barrier.FenceDurable: each("stores the fence", storesFence, installFence),
	barrier.TableDurable: each("stores the fence", storesFence, adopt),
	barrier.DropDurable:  {"drop is durable": dropIsDurable},
	barrier.CopyFences:   {"pages carry fences": pagesCarryFences, "cells carry fences": cellsCarryFences},
	barrier.RepairFences: {"repair carries fences": repairCarriesFences, "digests carry fences": digestsCarryFences},
	barrier.RevertFences: {"revert learns fences": revertLearnsFences},

	barrier.Epoch:          each("needs its epoch", needsEpoch, listScan, listChanges, feedLog, feedCells, sessionKeys, copyPage, copyCells, digest, adopt, pauseAndView),
	barrier.EpochAfterRead: each("ends in its epoch", endsInEpoch, listScan, listChanges, sessionKeys, copyPage, installFence, fencedCells, fencedSums),
	barrier.Rejoin: {
		"rejoining member refuses calls": rejoiningRefusesCalls, "rejoining member promises nothing": rejoiningPromisesNothing,
		"rejoining member proposes nothing": rejoiningProposesNothing,
		// In real time, the coordinator can learn that the member is rejoining, and then opens no vote at all.
		"rejoining member casts no vote": inVirtualTime(rejoiningCastsNoVote),
	},
	barrier.Purge:        {"epoch awaits the purge": epochAwaitsPurge, "digest needs the purge": digestNeedsPurge},
	barrier.EnterDurable: {"epoch is durable": epochIsDurable, "first epoch is durable": firstEpochIsDurable},
	barrier.EnterFlush:   {"epoch awaits accepts": epochAwaitsAccepts},
	barrier.CopyPromise:  {"copy takes over promises": copyTakesPromises},
	barrier.CopyFlush:    {"copy awaits accepts": copyAwaitsAccepts},

	barrier.RefillFloor: {"floor is promised": floorIsPromised, "floor awaits accepts": floorAwaitsAccepts},
	barrier.RefillCover: {"refill awaits the only other copy": inVirtualTime(refillAwaitsOtherCopy)},
	barrier.Abstain:     {"unreadable cell is not absent": inVirtualTime(unreadableIsNotAbsent)},
	barrier.LostBallot:  {"refill takes no older value": inVirtualTime(refillTakesNoOlderValue)},
	barrier.HoldTombstone: {
		"older value keeps a tombstone":  olderValueKeepsTombstone,
		"missing cell keeps a tombstone": missingCellKeepsTombstone,
	},

	barrier.ForwardFence: {"forwarded commit keeps its fence": inVirtualTime(forwardedCommitKeepsFence)},
	barrier.ForwardOnce:  {"forwarded transaction runs once": inVirtualTime(forwardedTxnRunsOnce)},

	barrier.FounderDurable:  {"accept of a founder is durable": foundersAcceptIsDurable},
	barrier.RestartPromises: {"restart keeps promises": restartKeepsPromises},
	barrier.RestartFences:   {"restart keeps fences": restartKeepsFences},
	barrier.RestartVotes:    {"restart reopens votes": restartReopensVotes},
	barrier.Receipt:         {"lost log is noticed": lostLogIsNoticed},
	barrier.LastBatch:       {"lost batch is noticed": lostBatchIsNoticed},
	barrier.SeenDurable:     {"restart keeps what was seen": restartKeepsSeen},

	barrier.HurryReply: {
		"read hurries a close":         inVirtualTime(readHurriesClose),
		"waiting read hurries a close": inVirtualTime(waitingReadHurriesClose),
	},
	barrier.HurryVotes: {
		"listing hurries a close": inVirtualTime(listingHurriesClose),
		"cut hurries a close":     inVirtualTime(cutHurriesClose),
	},
	barrier.HurryWatch: {"watcher hurries a close": inVirtualTime(watcherHurriesClose)},
	barrier.LazyTimer:  {"idle member writes a close": inVirtualTime(idleMemberWritesClose)},
}

func TestBarriers(t *testing.T) {
	for rule, all := range checksOf {
		if len(all) == 0 {
			t.Errorf("rule %d of rule.go has no test; add one to checksOf", rule)
		}
		all.run(t)
	}
}

func (all checks) run(t *testing.T) {
	for name, check := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(t)
		})
	}
}
