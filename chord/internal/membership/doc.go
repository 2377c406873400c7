// Package membership changes the ring by joint consensus. A change begins with a request (join.go,
// leave.go, stop.go) or a dead member. The Reconfigurer proposes a joint configuration (drive.go, steps.go), and every
// node enters it (enter.go, follow.go, chain.go). The new owners copy their keys (copy.go) and report when
// they are done (progress.go). A final configuration ends the change, and the former owners drop the keys
// (purge.go). force.go removes members without a quorum. Packages chord/internal/protocol/reconfig and transfer
// are the algorithms.
package membership
