//go:build mutation

package txnsim

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

var only = flag.String("rule", "", "run the mutation tests for this rule only")

// limits is the number of seeds within which each disabled rule must be detected.
var limits = map[string]uint64{
	"createlate": 100, "novalidate": 100, "forgetfirst": 1000, "nolistcheck": 100, "ignoreintent": 1000, "onepass": 100, "statusafter": 1000,
	"nonudge": 20000, "absentold": 5000, "statusperkey": 20000, "applyearly": 100, "movedfrozen": 5000,

	"deadholder": 2000, "listdeadholder": 2000, "noalive": 2000, "sessionatcommit": 2000, "nolockdelay": 2000,
	"otherclock": 2000, "anyindex": 2000, "noslack": 2000, "enduncond": 2000,

	"onefence": 100, "batchnofences": 100,

	"foldernoproof": 1000, "folderintent": 1000, "folderdeletes": 1000, "listnosample": 1000,

	"batchnoreads": 1000, "peekedfault": 1000, "peekedstamp": 2000,
}

// listLimits holds the rules that RunLists must detect too, and within how many seeds.
var listLimits = map[string]uint64{
	"createlate": 20, "novalidate": 20, "forgetfirst": 20, "nolistcheck": 20, "ignoreintent": 20, "onepass": 20, "statusafter": 20,
	"nonudge": 20, "absentold": 500, "statusperkey": 200, "applyearly": 20, "deadholder": 50,
}

// sessionRules are the rules that RunSessions detects.
var sessionRules = append([]string{"deadholder", "listdeadholder", "noalive", "sessionatcommit", "nolockdelay"}, session.Rules.Names()...)

// scripts holds the schedules for rules that random runs are unlikely to detect.
var scripts = map[string]func() error{"manymoments": listOfTwoMoments, "locktombstone": lockOfTombstone, "blindindex": sweptUnderIntent, "forgetunswept": sweptUnderIntent, "heldread": holderEndsUnread, "deaf": slowCommit, "nudgeislife": nudgedAfterCrash, "partfirst": crashAtEachStep, "nomemory": tombstoneCollectedMidway,
	"placeagain": placeArrivesLate, "movedpending": commitDuringListing, "partslate": crashAfterCommit, "batchnosessions": sessionEndsBeforeVote, "peekeddelay": lockDelayUnseen,
	"folderrecreated": folderRecreated, "listnoholders": oneOfManyHoldersEnds, "listforgetnewer": writeOverCachedTombstone}

// listingRules are the rules of package listing that ringsim leaves to this simulation.
var listingRules = []string{"listnosample", "listforgetnewer", "listnoholders"}

// breakRule disables a rule. The rule "blindindex", that members also index the sessions of intents,
// belongs to the node rather than to the protocol packages.
func breakRule(rule string) {
	mutation.Break(rule, txn.Rules, session.Rules, listing.Rules, indexRules)
	blindIndex = indexRules.Has(rule)
}

var indexRules = mutation.New("blindindex")

// TestMutations disables one protocol rule at a time. It expects a run that is not strictly serializable or
// fails its final checks, and expects the same run to pass with the rule enabled.
func TestMutations(t *testing.T) {
	defer breakRule("")
	for _, rule := range slices.Concat(txn.Rules.Names(), session.Rules.Names(), indexRules.Names(), listingRules) {
		if *only != "" && rule != *only {
			continue
		}
		run, how := scripts[rule], "a script"
		try := func() error { return run() }
		if run == nil {
			runs, with := runsFor(rule)
			var n uint64
			run = func() error { _, err := runs(with(n)); return err }
			try = func() (err error) {
				n, err = firstSeed(limits[rule], runs, with)
				how = fmt.Sprintf("seed %d", n)
				return err
			}
		}
		began := time.Now()
		breakRule(rule)
		err := try()
		breakRule("")
		if err == nil {
			t.Errorf("%s: mutation not detected by %s", rule, how)
			continue
		}
		t.Logf("%-15s %-12s %6.2f s  %s", rule, how, time.Since(began).Seconds(), firstLine(err))
		if err := run(); err != nil {
			t.Errorf("%s: %s fails even with the rule enabled: %v", rule, how, err)
		}
	}
}

// runsFor returns the workload that should detect a disabled rule.
func runsFor(rule string) (run func(Options) (Stats, error), with func(seed uint64) Options) {
	switch {
	case rule == "onefence", rule == "batchnofences":
		return RunLists, shortLists
	case strings.HasPrefix(rule, "folder"), rule == "listnosample":
		return RunFolders, options
	case slices.Contains(sessionRules, rule):
		return RunSessions, options
	}
	return Run, options
}

// firstSeed returns the first failing seed up to limit and its error, or limit and nil.
func firstSeed(limit uint64, run func(Options) (Stats, error), with func(seed uint64) Options) (n uint64, err error) {
	for n = 1; ; n++ {
		if _, err = run(with(n)); err != nil || n >= limit {
			return n, err
		}
	}
}

func shortLists(n uint64) Options { return Options{Seed: n, Duration: 10 * time.Second} }

// TestMutationsOnLists checks that the list-append checker detects each rule in listLimits.
func TestMutationsOnLists(t *testing.T) {
	defer breakRule("")
	for _, rule := range slices.Sorted(maps.Keys(listLimits)) {
		if *only != "" && rule != *only {
			continue
		}
		breakRule(rule)
		n, err := firstSeed(listLimits[rule], RunLists, shortLists)
		breakRule("")
		var v *history.Violation
		if !errors.As(err, &v) {
			t.Errorf("%s: mutation not detected by seed %d: %v", rule, n, err)
			continue
		}
		t.Logf("%-15s seed %-3d %s", rule, n, firstLine(err))
		if _, err := RunLists(shortLists(n)); err != nil {
			t.Errorf("%s: seed %d fails even with the rule enabled: %v", rule, n, err)
		}
	}
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(fmt.Sprint(err), "\n")
	return line
}
