// Package invariant checks the rules of the protocols at each step of each node in the whole-node simulation. A defect
// thus fails a run when it is executed, even if other copies hide or heal its effect.
//
// The node does not import this package. An overlay makes some of its functions call the exported methods of a Monitor;
// chord/internal/sim/runseeds/probes.go lists them. A method that returns a function is called when the observed function
// begins, and its result when that ends.
//
// The Monitor has its own record of each member's disk and promises, which outlives the member's processes, and of
// the history of each key. It needs no lock, because the simulation switches goroutines only where they block or
// take one.
package invariant
