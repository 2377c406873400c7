package main

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

// coverage records whether any run has reached a block of statements.
type coverage map[block]bool

type block struct {
	position   string
	statements int
}

// add merges a coverage profile of `go test`, without the code of the simulators.
func (c coverage) add(profile string) {
	for line := range strings.Lines(profile) {
		if f := strings.Fields(line); len(f) == 3 && !strings.Contains(f[0], "/sim/") {
			n, _ := strconv.Atoi(f[1])
			b := block{f[0], n}
			c[b] = c[b] || f[2] != "0"
		}
	}
}

// String returns a line for each package, and the total.
func (c coverage) String() string {
	all, reached := map[string]int{}, map[string]int{}
	for b, ok := range c {
		for _, row := range []string{path.Dir(b.position), "total"} {
			if all[row] += b.statements; ok {
				reached[row] += b.statements
			}
		}
	}
	var out strings.Builder
	for _, row := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&out, "%5.1f%% of %5d statements in %s\n", 100*float64(reached[row])/float64(all[row]), all[row], row)
	}
	return out.String()
}
