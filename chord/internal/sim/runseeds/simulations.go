package main

import (
	"path"
	"path/filepath"
)

// A simulation is a test package that needs the edited runtime.
type simulation struct {
	// dir is the package, and target is the target of make that runs it.
	dir, target string
	tags        string
	// covered is the code whose coverage counts.
	covered string
	// One in replayEvery seeds runs twice, to check that it replays.
	replayEvery uint64
	// edit returns the files of the module that the overlay replaces or adds, by path.
	edit func() (map[string]string, error)
	// listsScenarios is set if a seed runs several scenarios, and has the flags -list-scenarios and -scenario. Each
	// scenario gets a process, so that it is the same run with and without the others.
	listsScenarios bool
	// scripts is a package whose TestMutations covers the rules that the simulation does not list. If it is set, each
	// rule has a test, and -rules fails unless all are found.
	scripts string
}

const nodesDir = "./chord/internal/sim/nodesim"

// The simulations have the same edits of Go's library, so they share it and their dependencies in the build cache.
var simulations = map[string]simulation{
	"nodes": {
		dir: nodesDir, target: "sim-node", tags: "nodesim", replayEvery: 50, edit: editNode,
		covered: "./chord,./chord/ring,./chord/internal/...,./gossip,./mesh,./internal/backup/increment",
	},
	// Seeds and mutants share one binary. chordpluginonly keeps the node out of it, which would be compiled again.
	"hosts": {
		dir: "./internal/host/hostsim", target: "sim-hosts", tags: "chordpluginonly,mutation", replayEvery: 25, listsScenarios: true,
		edit:    func() (map[string]string, error) { return nil, nil },
		scripts: "./internal/host/pgsocket",
		covered: "./backend/hosting,./internal/host/mirror,./internal/host/pgsocket",
	},
}

// name returns the name of the package.
func (s simulation) name() string { return path.Base(s.dir) }

// editNode makes the node's limits shrinkable, and adds the probes.
func editNode() (map[string]string, error) {
	files, err := editLimits(".", limits)
	if err != nil || *cover { // The cover tool reads the node's files without the overlay.
		return files, err
	}
	files[filepath.Join(nodesDir, "wiring_test.go")] = wiring(probes)
	return files, addProbes(files, ".", probes)
}
