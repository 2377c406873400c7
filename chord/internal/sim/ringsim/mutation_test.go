//go:build mutation

package ringsim

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

// mutant says how to detect that a protocol rule is disabled: with random runs or, where those would need
// too much luck, with a script or a direct check.
type mutant struct {
	rule        string
	hot         bool
	reconfigure bool
	maintenance bool // anti-entropy and tombstone collection
	fences      bool
	drops       bool
	forced      bool   // more disks break than the ring tolerates
	staleDisks  bool   // members restart from stale disks
	transfers   bool   // bank transfers
	snapshots   bool   // snapshots
	restore     bool   // snapshot restores
	zones       bool   // the options of TestZones
	votes       bool   // votes
	feed        bool   // the options of TestFeed
	skip        uint64 // number of seeds to skip
	limit       uint64 // maximum number of seeds
	want        string // substring of the expected error
	script      string
	check       func() error
}

// lin requires that the clients' history reveal the mutation, and not only an internal invariant.
const lin = "not linearizable"

// missed requires that a cache that follows the change feed become stale.
const missed = "missed a change"

var mutations = []mutant{
	{rule: "noevictfloor", hot: true, limit: 1000},
	{rule: "noevictfloor", script: "testdata/noevictfloor.txt"},
	{rule: "amnesia", script: "testdata/amnesia.txt"},
	{rule: "reissue", script: "testdata/reissue.txt"},
	{rule: "reapply", limit: 50},
	{rule: "noreadback", limit: 100},
	{rule: "deadshortcut", script: "testdata/deadshortcut.txt"},
	{rule: "accnotpromise", script: "testdata/accnotpromise.txt"},
	{rule: "nowindow", limit: 100},
	{rule: "latenothing", script: "testdata/latenothing.txt"},
	{rule: "anysighting", hot: true, limit: 300},
	{rule: "laststamp", hot: true, limit: 300},
	{rule: "offerfirst", script: "testdata/offerfirst.txt"},
	{rule: "offerstale", script: "testdata/offerstale.txt"},
	{rule: "offernear", script: "testdata/offernear.txt"},
	{rule: "offerunchosen", script: "testdata/offerunchosen.txt"},
	{rule: "offerunsynced", script: "testdata/offerunsynced.txt"},
	{rule: "offerunbound", script: "testdata/offerpromise.txt"},
	{rule: "offerbelow", script: "testdata/offerpromise.txt"},
	{rule: "offerunmarked", script: "testdata/offerunmarked.txt"},
	{rule: "offerminority", script: "testdata/offerminority.txt"},
	{rule: "offeroneside", script: "testdata/offeroneside.txt"},
	{rule: "offerballot", script: "testdata/offerballot.txt"},
	{rule: "offercertain", script: "testdata/offercertain.txt"},
	{rule: "offerforgot", script: "testdata/offerforgot.txt"},
	{rule: "rivalunchosen", script: "testdata/rivalunchosen.txt"},
	{rule: "rivalolder", script: "testdata/rivalolder.txt"},
	{rule: "nojoint", reconfigure: true, limit: 50},
	{rule: "nosync", reconfigure: true, limit: 50},
	{rule: "copyfew", reconfigure: true, limit: 500},
	{rule: "endunentered", check: checkEndAwaitsOld},
	{rule: "noflush", script: "testdata/noflush.txt"},
	{rule: "nopurge", reconfigure: true, limit: 50},
	{rule: "nopurge", script: "testdata/nopurge.txt"},
	{rule: "noepoch", reconfigure: true, limit: 3000},
	{rule: "nogcfloor", maintenance: true, limit: 100, want: lin},
	{rule: "gcmajority", maintenance: true, limit: 500, want: lin},
	{rule: "gcmajority", reconfigure: true, maintenance: true, limit: 2000, want: lin},
	{rule: "gcpage", maintenance: true, limit: 500, want: lin},
	{rule: "gcgiven", script: "testdata/gcgiven.txt"},
	{rule: "gcgiven", maintenance: true, limit: 3000, want: lin},
	{rule: "gcepoch", script: "testdata/gcepoch.txt"},
	{rule: "forgetfate", maintenance: true, limit: 300, want: lin},
	{rule: "nogone", maintenance: true, limit: 1000, want: lin},
	{rule: "forgetstamp", script: "testdata/forgetstamp.txt"},
	{rule: "forgetown", script: "testdata/forgetown.txt"},
	{rule: "aebelowpromise", maintenance: true, limit: 5000},
	{rule: "mergebelowfloor", hot: true, maintenance: true, limit: 3000},
	{rule: "mergebelowfloor", script: "testdata/mergebelowfloor.txt"},
	{rule: "nobound", script: "testdata/nobound.txt"},
	{rule: "forgetjoint", script: "testdata/forgetjoint.txt"},
	{rule: "endbyold", reconfigure: true, limit: 2000},
	{rule: "endearly", reconfigure: true, limit: 500},
	{rule: "undoended", reconfigure: true, limit: 4000},
	{rule: "firstonly", script: "testdata/fencesurface.txt"},
	{rule: "firstonly", fences: true, limit: 4000},
	{rule: "deadagain", fences: true, limit: 4000},
	{rule: "noundo", script: "testdata/fenceundo.txt"},
	{rule: "untagged", script: "testdata/fencesurface.txt"},
	{rule: "buildondoubt", script: "testdata/fencebuild.txt"},
	{rule: "mixedbatch", fences: true, limit: 4000},
	{rule: "nowastagged", script: "testdata/fenceoverwritten.txt"},
	{rule: "adoptdead", script: "testdata/fenceadopt.txt"},
	{rule: "settleuntagged", script: "testdata/fencehalfsettled.txt"},
	{rule: "lateinstall", fences: true, limit: 4000},
	{rule: "unprepared", limit: 500, want: lin},
	{rule: "lostdead", check: checkBlindRoundAfterSeal},
	{rule: "fencemajority", check: checkFenceNeedsQuorum},
	{rule: "nosettle", fences: true, skip: 3000, limit: 12000},
	{rule: "dropforgotten", fences: true, drops: true, maintenance: true, limit: 2000},
	{rule: "dropdead", script: "testdata/dropdead.txt"},
	{rule: "dropuntold", script: "testdata/dropuntold.txt"},
	{rule: "dropfloor", script: "testdata/dropfloor.txt"},
	{rule: "createlate", transfers: true, limit: 300},
	{rule: "novalidate", transfers: true, limit: 300},
	{rule: "forgetfirst", transfers: true, limit: 300},
	{rule: "statusafter", transfers: true, limit: 8000},
	{rule: "applyearly", transfers: true, limit: 300},
	{rule: "listfew", transfers: true, limit: 2000},
	{rule: "listone", transfers: true, limit: 2000},
	{rule: "listkeysonly", check: checkListingSchedules},
	{rule: "listtorn", transfers: true, limit: 2000},
	{rule: "listnearlate", check: checkListingSchedules},
	{rule: "listnearonce", check: checkListingSchedules},
	{rule: "listtwofar", check: checkListingSchedules},
	{rule: "listfarvotes", check: checkListingSchedules},
	{rule: "listfarpages", check: checkListingSchedules},
	{rule: "listcachemoved", check: checkListingSchedules},
	{rule: "listfarintents", check: checkListingDuringCommit},
	{rule: "instantmoved", snapshots: true, hot: true, skip: 3000, limit: 12000},
	{rule: "instantfew", transfers: true, limit: 2000},
	{rule: "instantdoubt", check: checkPartialWriteAtCut},
	{rule: "instanttorn", transfers: true, limit: 2000},
	{rule: "instantgap", script: "testdata/snapshotlost.txt"},
	{rule: "instantgap", script: "testdata/snapshotlacks.txt"},
	{rule: "instanttooold", script: "testdata/snapshotrefused.txt"},
	{rule: "instantballots", script: "testdata/snapshotballots.txt"},
	{rule: "instantforgotten", script: "testdata/snapshotforgotten.txt"},
	{rule: "instantrestoring", check: checkNoCutDuringRestore},
	{rule: "instantrestoring", snapshots: true, restore: true, limit: 200},
	{rule: "instantlate", script: "testdata/snapshotearly.txt"},
	{rule: "instantdoubt", snapshots: true, limit: 1000},
	{rule: "forcedearly", reconfigure: true, forced: true, limit: 1000},
	{rule: "forcedbehind", check: checkForceCatchesUp},
	{rule: "deadleft", check: checkCopySettlesDead},
	{rule: "uncertain", check: checkUncertainAfterSeal},
	{rule: "oldboot", staleDisks: true, limit: 6000},
	{rule: "oldmarks", staleDisks: true, limit: 1000},
	{rule: "earlyin", staleDisks: true, limit: 1000},
	{rule: "earlytell", staleDisks: true, limit: 1000},
	{rule: "anyterm", restore: true, limit: 3000, want: lin},
	{rule: "outliveterm", restore: true, limit: 3000, want: lin},
	{rule: "anyowner", restore: true, limit: 3000, want: lin},
	{rule: "checkserving", restore: true, limit: 3000, want: lin},
	{rule: "trustchecker", restore: true, limit: 3000, want: lin},
	{rule: "leftovers", restore: true, limit: 3000},
	{rule: "oldfences", restore: true, limit: 3000, want: lin},
	{rule: "keepforwarded", check: checkForwardIntoRestore},
	{rule: "nozonecap", zones: true, limit: 50, want: "without zone"},
	{rule: "countmembers", zones: true, limit: 50, want: "without zone"},
	{rule: "nozonecap", script: "testdata/zonecap.txt"},
	{rule: "countzones", script: "testdata/zoneweight.txt"},
	{rule: "learnunheld", script: "testdata/learnunheld.txt"},
	{rule: "votebase", votes: true, limit: 1000},
	{rule: "votepromise", votes: true, limit: 1000},
	{rule: "voteconflict", votes: true, limit: 1000},
	{rule: "votesession", votes: true, limit: 1000},
	{rule: "votefence", votes: true, fences: true, limit: 1000},
	{rule: "holdreads", votes: true, limit: 1000},
	{rule: "holdprepares", votes: true, limit: 1000},
	{rule: "holdaccepts", votes: true, limit: 1000},
	{rule: "votemajority", votes: true, limit: 1000},
	{rule: "votebarrier", votes: true, limit: 1000},
	{rule: "feedfew", feed: true, limit: 1000, want: missed},
	{rule: "feedsettle", check: feedSchedule(lateQuorum).check},
	{rule: "feedintent", feed: true, limit: 1000, want: missed},
	{rule: "feedintent", check: feedSchedule(manyPendingTxns).check},
	{rule: "feedcommitted", check: feedSchedule(txnWithManyParts).check},
	{rule: "feedvotes", check: feedSchedule(openVote).check},
	{rule: "feedtrimmed", feed: true, limit: 1000, want: missed},
	{rule: "feedlogid", check: feedSchedule(rolledBackLog).check},
	{rule: "feedadmitscan", feed: true, limit: 1000, want: missed},
	{rule: "feedadmitlater", check: feedSchedule(admissionDuringBacklog).check},
	{rule: "feedreportall", feed: true, limit: 1000, want: missed},
	{rule: "feedreported", feed: true, limit: 1000, want: missed},
	{rule: "feedepoch", check: feedSchedule(outdatedCaller).check},
	{rule: "feedpast", check: feedSchedule(tombstoneOfFormerMembers).check},
	{rule: "feedinterrupted", check: feedSchedule(abandonedEpoch).check},
	{rule: "feedvaluequorum", check: feedSchedule(valueOfOneOwner).check},
	{rule: "feedvalueended", check: feedSchedule(valueInABacklog).check},
	{rule: "feedvalueintent", check: feedSchedule(valueUnderAnIntent).check},
}

// breakRule disables the named rule on every node in this process; "" enables all rules again. This
// simulation detects only some of the transaction rules; chord/internal/sim/txnsim covers the rest.
func breakRule(name string) {
	mutation.Break(name, ring.Rules, register.Rules, fence.Rules, txn.Rules, tombstone.Rules, transfer.Rules, reconfig.Rules, restart.Rules, restore.Rules, listing.Rules, cut.Rules, vote.Rules, feed.Rules)
}

var only = flag.String("rule", "", "run TestMutations only for these comma-separated rules")

// TestMutations disables one protocol rule at a time. It expects a history that is not linearizable or a
// violated invariant, and expects the same run to pass with the rule enabled.
func TestMutations(t *testing.T) {
	defer breakRule("")
	for _, rule := range slices.Concat(ring.Rules.Names(), register.Rules.Names(), fence.Rules.Names(), tombstone.Rules.Names(), transfer.Rules.Names(), reconfig.Rules.Names(), restart.Rules.Names(), restore.Rules.Names(), listing.Rules.Names(), cut.Rules.Names(), feed.Rules.Names()) {
		scripted := strings.HasPrefix(rule, "vote") || strings.HasPrefix(rule, "hold") // in package vote
		inTxnsim := slices.Contains([]string{"listnosample", "listforgetnewer", "listnoholders"}, rule)
		if !scripted && !inTxnsim && !slices.ContainsFunc(mutations, func(m mutant) bool { return m.rule == rule }) {
			t.Errorf("no mutation test covers the rule %s", rule)
		}
	}
	for _, m := range mutations {
		if *only != "" && !slices.Contains(strings.Split(*only, ","), m.rule) {
			continue
		}
		how := m.script
		run := func() (err error) {
			if m.check != nil {
				how = "the direct check"
				return catchPanic(m.check)
			}
			if m.script != "" {
				return catchPanic(func() error { return runScript(t, m.script) })
			}
			var n uint64
			n, err = firstFailing(m)
			how = fmt.Sprintf("seed %d", n)
			return err
		}
		breakRule(m.rule)
		err := run()
		breakRule("")
		if err == nil {
			t.Errorf("%s: mutation not detected by %s", m.rule, how)
			continue
		}
		t.Logf("%-14s %-28s %s", m.rule, how, firstLine(err))
		if m.script == "" && m.check == nil {
			m.limit, _ = strconv.ParseUint(strings.TrimPrefix(how, "seed "), 10, 64)
			m.skip = m.limit - 1
		}
		if err := run(); err != nil {
			t.Errorf("%s: %s fails even with the rule enabled: %v", m.rule, how, err)
		}
	}
}

// firstFailing runs seeds up to the mutant's limit, two at a time. It returns the lowest seed that fails as
// expected, or the limit.
func firstFailing(m mutant) (uint64, error) {
	var mu sync.Mutex
	var next, lowest uint64 = m.skip + 1, m.limit
	var found error
	var workers sync.WaitGroup
	for range 2 {
		workers.Go(func() {
			for {
				mu.Lock()
				n := next
				next++
				done := n > lowest
				mu.Unlock()
				if done {
					return
				}
				err := catchPanic(func() error {
					if m.zones {
						_, err := Run(zoneOptions(n))
						return err
					}
					if m.feed {
						_, err := Run(feedOptions(n))
						return err
					}
					if m.restore {
						o := restoreOptions(n)
						o.Snapshots = m.snapshots
						_, err := Run(o)
						return err
					}
					_, err := Run(Options{Seed: n, Duration: 4 * time.Second, Hot: m.hot, Reconfigure: m.reconfigure, Repair: m.maintenance, Forget: m.maintenance, Fences: m.fences, Drops: m.drops, Transfers: m.transfers, Snapshots: m.snapshots, StaleDisks: m.staleDisks, Disaster: m.forced, Votes: m.votes})
					return err
				})
				mu.Lock()
				if err != nil && strings.Contains(err.Error(), m.want) && (found == nil || n < lowest) {
					lowest, found = n, err
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	return lowest, found
}

// catchPanic turns a panic in the code under test into an error.
func catchPanic(run func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return run()
}

// runScript runs the commands of a script and checks the clients' history.
func runScript(t *testing.T, path string) error {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s := &Script{}
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if line == "----" {
			fields := strings.Fields(lines[i-1])
			s.Do(fields[0], fields[1:])
		}
	}
	return s.Judge()
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
