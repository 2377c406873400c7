// Package mutation supports mutation testing of the protocol. In builds with the tag "mutation", it
// disables one safety rule at a time to check that the tests notice.
//
// Each rule has a constant in its package's rule.go, which says what the rule forbids and why. Without the rule, a
// random run or a script must fail, and the same run must pass with it. This command checks one rule:
//
//	go test -tags mutation ./chord/internal/sim/txnsim -run TestMutations -v -rule heldread
//
// `make mutations` checks the rules of the ring, and `make host-mutations` those of the packages mirror, pgsocket and
// hosting. Both fail if a rule has no test. The rule in chord/internal/sim/txnsim/rule.go changes only the simulator's
// own index of sessions, and says nothing about a node's.
//
// # Adding a rule
//
//  1. Add its constant to rule.go.
//  2. Add its name to rules_mutation.go.
//  3. Add a row to the mutation_test.go of a simulation. A rule of votes needs a script in
//     chord/internal/protocol/vote/script_test.go instead, and a rule of pgsocket or hosting a directed test that
//     internal/host/pgsocket/mutation_test.go names.
//
// # Barriers
//
// A barrier is what a member must wait for, make durable or check before it answers. Package chord/internal/barrier
// tests each at the real handler, where no other layer can mask it, on a disk that can stall and lose power. To add
// one, guard the call with barrier.Holds, and in step 3 add its tests to checksOf. Each of them must fail without the
// barrier.
package mutation
