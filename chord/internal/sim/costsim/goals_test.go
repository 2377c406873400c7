package costsim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// goal is an upper bound on the counts of some operations.
type goal struct {
	layout       *layout
	columns, ops []string
	most         count
}

var (
	reads = []string{opGet, opCommitRead, opListAgain}
	// The node has a reserved ballot for some changes, and not for others.
	unreserved = []string{opPutNew, opPutOld, opCAS, opDelete}
	reserved   = []string{opPutAgain, opPutFenced}
	changes    = slices.Concat(unreserved, reserved)
	// small are the transactions that a member commits by a vote where the ring allows it.
	small = []string{opPutChecked, opTxn2, opTxn16, opTxnCAS, opCommit}
)

// goals holds what the protocols are designed to cost, as round trips, syncs in a row and messages.
var goals = []goal{
	{three, []string{member, memberOneDown}, slices.Concat(reads, []string{opList}), count{1, 0, 4}},
	{three, []string{member}, changes, count{1, 1, 4}},
	{three, []string{memberOneDown}, changes, count{1, 2, 2}},
	{three, []string{member}, small, count{1, 1, 8}},
	{three, []string{memberOneDown}, small, count{2, 2, 8}},
	{three, []string{client}, small, count{1, 1, 10}},
	{three, []string{client}, changes, count{1, 1, 6}},
	{three, []string{farClient}, changes, count{2, 1, 6}},
	{three, []string{client, farClient}, reads, count{1, 0, 8}},
	{three, []string{member, client, farClient}, []string{opGetBlocked}, count{7, 0, 30}},

	{five, five.columns, reads, count{1, 0, 12}},
	{five, []string{pair, pairOneDown, pairZoneDown}, []string{opList}, count{1, 0, 10}},
	{five, []string{pair}, changes, count{1, 1, 10}},
	{five, []string{pairOneDown}, changes, count{1, 2, 8}},
	{five, []string{pairZoneDown}, changes, count{1, 2, 6}},
	{five, []string{lone}, unreserved, count{2, 1, 16}},
	{five, []string{lone}, reserved, count{1, 1, 8}},
	{five, []string{loneOneDown, survivor}, unreserved, count{2, 1, 12}},
	{five, []string{loneOneDown, survivor}, reserved, count{1, 1, 6}},
	{five, []string{pair, lone}, small, count{1, 1, 16}},
	{five, []string{pairOneDown, pairZoneDown, survivor, loneOneDown}, small, count{2, 2, 24}},
	{five, []string{client}, changes, count{1, 1, 12}},
	{five, []string{farClient}, changes, count{3, 1, 18}},
	{five, []string{pair, lone, client, farClient}, []string{opGetBlocked}, count{8, 0, 80}},

	{three, three.columns, []string{opChanges}, count{1, 0, 6}},
	{five, five.columns, []string{opChanges}, count{1, 0, 10}},
	{seven, seven.columns, []string{opChanges}, count{1, 0, 14}},

	// The coordinator fetches the cells that it lacks within its zone.
	{seven, []string{member}, []string{opPutChecked, opTxn2, opTxnCAS, opCommit}, count{1, 1, 24}},
	{seven, []string{member}, []string{opTxn16}, count{1, 1, 50}},

	// Intents are placed all at once, so the number of keys does not add round trips.
	{byIntents, []string{member}, []string{opTxn2, opTxnCAS, opCommit}, count{4, 4, 32}},
	{byIntents, []string{member}, []string{opTxn16}, count{3, 4, 140}},
	// With a member down, a proposer syncs only after the other owner has accepted its offer.
	{byIntents, []string{memberOneDown}, []string{opTxn2, opTxnCAS, opCommit}, count{4, 5, 18}},
	{byIntents, []string{memberOneDown}, []string{opTxn16}, count{3, 6, 70}},
}

func checkGoals(t *testing.T, l *layout, counted counts) {
	t.Helper()
	for _, g := range goals {
		if g.layout != l {
			continue
		}
		for _, op := range g.ops {
			for _, column := range g.columns {
				switch c, ok := counted[place{op, column}]; {
				case !ok:
					t.Errorf("%s, %s, %s: not counted", g.layout.name, op, column)
				case c.trips > g.most.trips || c.syncs > g.most.syncs || c.messages > g.most.messages:
					t.Errorf("%s, %s, %s: round trips / syncs / messages are %v, but the goal is %v", g.layout.name, op, column, c, g.most)
				}
			}
		}
	}
}

// roundTripTable returns the table of integration/bench/results.md.
func roundTripTable(all map[*layout]counts) measure.Table {
	columns := []struct {
		heading string
		layout  *layout
		// down lists the columns whose maximum is shown in parentheses, if it is higher.
		up   string
		down []string
	}{
		{"3 members", three, member, []string{memberOneDown}},
		{"2+2+1, in a pair", five, pair, []string{pairOneDown, pairZoneDown}},
		{"2+2+1, alone in its zone", five, lone, []string{loneOneDown, survivor}},
		{"7 members", seven, member, nil},
		{"client node beside one of 3", three, client, nil},
		{"client node far from all 3", three, farClient, nil},
	}
	table := measure.Table{{"operation"}}
	for _, c := range columns {
		table[0] = append(table[0], c.heading)
	}
	for _, op := range operations {
		if op.crashes {
			continue
		}
		row := []string{op.name}
		for _, c := range columns {
			up, down := all[c.layout][place{op.name, c.up}].trips, 0.0
			for _, column := range c.down {
				down = max(down, all[c.layout][place{op.name, column}].trips)
			}
			text := fmt.Sprint(up)
			if down > up {
				text += fmt.Sprintf(" (%g)", down)
			}
			row = append(row, text)
		}
		table.Add(row...)
	}
	return table
}
