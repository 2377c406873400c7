package regress

import (
	"slices"
	"time"
)

const (
	// few clients queue behind nothing, so their latency shows the round trips of a call.
	few = 4
	// A crowd is large enough to reach a bound that is too tight, and well within those that the manual states.
	crowd = 64
	// readerPause outlasts the retries that an agent makes on its own.
	readerPause = 6 * time.Second
)

// A workload is a set of clients that run at the same time.
type workload struct {
	name   string
	kind   workloadKind
	groups []group
	short  shortForm
}

// shortForm says how much of a workload the short form runs.
type shortForm int

const (
	oneProtocol shortForm = iota
	everyProtocol
	omitted
)

type workloadKind int

const (
	// alone shows what the calls of one script cost.
	alone workloadKind = iota
	// crowded shows whether calls wait for each other.
	crowded
	// bulk shows whether large or long transfers are served. Its time goes into moving bytes.
	bulk
)

// A group is a number of clients that run the same script.
type group struct {
	script  script
	clients int
}

var (
	getMedium = script{"get-medium", 0, get(medium)}
	putMedium = script{"put-medium", 0, put(medium)}

	// commonScripts make the calls that make up most of a ring's traffic.
	commonScripts = []script{
		{"get", 0, get(small)},
		{"put", 0, put(small)},
		{"list", 0, listNames},
		{"txn-read", 0, readInTxn},
		{"txn-write", 0, writeInTxn(2, small)},
	}
	otherScripts = []script{
		getMedium,
		putMedium,
		{"get-others", 0, getOthers},
		{"swap", 0, swapAndDelete},
		{"pop", 0, expireAndPop},
		{"list-values", 0, listValues(medium)},
		{"txn-16", 0, writeInTxn(16, small)},
		{"tree", 0, useTree},
		{"interactive", 0, interact},
		{"session", 0, holdSession},
		{"watch", 0, watch},
		{"changes", 0, followChanges},
		{"status", 0, showStatus},
		{"consul-kv", needsHTTP, useConsulKV},
		{"unchanged", needsHTTP, writeUnchanged},
		{"blocking", needsHTTP, blockOnPrefix},
	}
	// rareScripts get one client. Several would compete, and their cost would depend on who wins.
	rareScripts = []script{
		{"fence", 0, holdFence},
		{"service", needsHTTP, registerService},
		{"token", needsHTTP | needsRecommended, issueToken},
	}
)

// A transfer is a group that moves many bytes at once, or holds a member's resources for seconds.
type transfer struct {
	group
	short shortForm
}

var transfers = []transfer{
	{group{script{"watch-at-rest", needsHTTP, watchAtRest}, 1}, oneProtocol},
	{group{script{"watch-and-skip", needsHTTP, watchAndSkip}, 1}, oneProtocol},
	{group{script{"get-large", 0, get(large)}, crowd / 4}, oneProtocol},
	{group{script{"put-large", 0, put(large)}, crowd / 4}, oneProtocol},
	{group{script{"txn-large", 0, writeInTxn(8, medium)}, few}, oneProtocol},
	{group{script{"list-large", 0, listValues(large)}, few}, omitted},
	{group{script{"export", needsHTTP, export(large, readerPause)}, few}, oneProtocol},
	{group{script{"get-huge", needsRecommended, get(huge)}, few}, omitted},
	// These two have more bytes in flight than an agent may buffer.
	{group{script{"upload-huge", needsHTTP | needsRecommended, upload(huge)}, 24}, everyProtocol},
	{group{script{"put-huge", needsRecommended, put(huge)}, 24}, omitted},
}

// allWorkloads runs each script alone, then in a crowd beside a few other clients, then all of them together.
// The bulk workloads come last, because the members copy and compact their data for a while afterward.
func allWorkloads() []workload {
	var singles, crowds, bulky []workload
	mixed := workload{name: "mixed", kind: crowded}
	for i, s := range slices.Concat(commonScripts, otherScripts) {
		singles = append(singles, workload{name: s.name, kind: alone, groups: []group{{s, few}}})
		short := omitted
		if i < len(commonScripts) {
			short = everyProtocol
		}
		groups := []group{{s, crowd}, {getMedium, few}, {putMedium, few}}
		crowds = append(crowds, workload{name: s.name + "-crowd", kind: crowded, groups: groups, short: short})
		mixed.groups = append(mixed.groups, group{s, few / 2})
	}
	for _, s := range rareScripts {
		singles = append(singles, workload{name: s.name, kind: alone, groups: []group{{s, 1}}})
		mixed.groups = append(mixed.groups, group{s, 1})
	}
	for _, t := range transfers {
		bulky = append(bulky, workload{name: t.script.name, kind: bulk, groups: []group{t.group}, short: t.short})
	}
	return slices.Concat(singles, crowds, []workload{mixed}, bulky)
}
