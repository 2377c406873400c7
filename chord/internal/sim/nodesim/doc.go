// Package nodesim runs whole nodes, with their goroutines, Pebble, mesh and memberlist, in the virtual time of
// testing/synctest. It consists of tests, which `make sim-node` builds with an edited Go runtime; see
// chord/internal/sim/runseeds and CONTRIBUTING.md. Start reading at TestSeed.
//
// A process runs one seed, which controls every random choice, including those of math/rand. Goroutines switch
// only where they block or take a mutex, so the simulation's own state needs no locks.
//
// Only the network, the disks and the wall clocks are simulated. Callers use the nodes directly, through the HTTP API
// with ACL tokens, and through package hosting.
//
// # A run
//
// The seed selects a scenario, such as a ring change or a restore (run_test.go). A storm of faults of processes, the
// network, disks and clocks overlaps with it (faults*_test.go). Once the ring has recovered, one member gets a fault
// that lasts for the next checks. The flags -scenario, -workload and -lasting override the seed's choices.
//
// Good copies hide wrong answers, and short runs miss rare paths. The simulation counters that in these ways:
//
//   - Package invariant checks each step of each node, and package shrink makes pages, batches and caches small.
//   - Callers read cold keys far more often than they write them, so a lost write is not overwritten
//     (load_cold_test.go).
//   - Scenarios leave writes at a bare majority and harm one of its copies (majority_test.go), or exchange one bare
//     majority for another during calls (shifting_test.go).
//   - Each run ends by reading its keys, including deleted ones, through every bare majority (judge_copies_test.go).
//     Some runs then cut the power during writes, and check what salvage finds (salvage_test.go).
//   - Callers send bursts of transactions and read the results at once at any node (load_bursts_test.go), use odd keys
//     and sizes at the limits (load_limits_test.go), and send the requests of Consul's client (load_consul_test.go).
//
// The scenario "deployment" runs only when it is named, as `make sim-deploy` does. An orchestrator that sees only readiness
// replaces and scales the members (orchestrator_test.go), and no operator helps (deployment_test.go).
//
// # Judgments
//
//   - Safety (load_*_test.go): Calls are strictly serializable. Snapshots, increments, the change feed, watches and
//     hosts' caches miss nothing. Nodes refuse former lock holders and deleted tokens.
//   - Progress (judge_storm_test.go, judge_progress_test.go): A quorum that has been healthy for a while serves during
//     the storm. After it, the ring regains its members, zones and level by itself. Beside the lasting fault, calls at
//     healthy nodes succeed, except for the unknown outcomes that a restart or a forwarded transaction explains.
//   - Cost (judge_cost_test.go): Each node gets back to the round trips in the manual, also while a member is down.
//   - Garbage (judge_garbage_test.go): Under a steady load, the goroutines, internal cells, maps, slices and channels
//     of a node stop growing. An idle, healthy ring deletes its tombstones.
//   - Health (judge_health_test.go): A recovered ring reports no fault, and the reports about a faulty member match
//     what its callers get.
//
// A storm can damage so many copies of a key that the ring is stuck. The run then only checks that the status admits
// it, and ends (judge_damage_test.go).
//
// # What is not simulated
//
// The simulation has no CPU time, paused or reverted processes, clocks that run at different rates, TLS, plugin
// protocol, binaries of earlier releases, or two running copies of one data directory. Package ringsim has drifting
// clocks, and the tests of packages integration and chord cover the rest.
//
// `make sim-rules` measures what the simulation finds. It disables each rule of package mutation in turn, and prints
// the first seed that fails without the rule and passes with it. A rule that no seed finds costs all the seeds, so name
// only a few.
package nodesim
