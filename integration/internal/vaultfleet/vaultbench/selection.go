package vaultbench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Validate checks Storages, Workloads and Stanza. Run calls it too.
func (c Config) Validate() error {
	_, _, err := c.selection()
	return err
}

// selection returns the storages and workloads to measure.
func (c Config) selection() ([]storageKind, []workload, error) {
	kinds, err := choose("storage", cmp.Or(c.Storages, "raft,adapter,stock"), allKinds, func(k storageKind) string { return strings.ToLower(k.name) })
	if err != nil {
		return nil, nil, err
	}
	if c.Stanza != "" && !slices.ContainsFunc(kinds, func(k storageKind) bool { return k.name == "adapter" }) {
		return nil, nil, errors.New("stanza keys apply only to the adapter; add it to the storages")
	}
	workloads, err := choose("workload", cmp.Or(c.Workloads, "writes,reads"), allWorkloads, func(w workload) string { return w.name })
	return kinds, workloads, err
}

// choose returns the items that a comma-separated list names, in the order of all.
func choose[T any](what, list string, all []T, name func(T) string) ([]T, error) {
	var known []string
	for _, item := range all {
		known = append(known, name(item))
	}
	wanted := map[string]bool{}
	for n := range strings.SplitSeq(list, ",") {
		if n = strings.TrimSpace(n); n != "all" && !slices.Contains(known, n) {
			return nil, fmt.Errorf("unknown %s %q; use all, or any of %s", what, n, strings.Join(known, ", "))
		}
		wanted[n] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !wanted["all"] && !wanted[name(item)] }), nil
}
