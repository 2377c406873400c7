// Package nodesim runs whole nodes, with their goroutines, Pebble, mesh and memberlist, in the virtual time of
// testing/synctest. It consists of tests, which `make sim-node` builds with an edited Go runtime; see
// chord/internal/sim/runseeds and docs/testing.md. Start reading at TestSeed.
//
// A process runs one seed, which controls every random choice, including those of math/rand. Goroutines switch
// only where they block or take a mutex, so the simulation's own state needs no locks.
package nodesim
