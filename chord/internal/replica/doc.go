// Package replica runs the consensus registers (CASPaxos, in package register) on one node. Keys are spread
// over shards. Each shard is a pure state machine, and its Driver feeds it one input at a time and hands
// its output to the store and the mesh.
//
// A host's write enters at AdmitAndWrite (write.go), a read at ReadCommitted (read.go), and a message from
// another node at onRegister (shards.go). Transactions reach the registers through Registers. Members
// vote on small ones (votes.go), which locks several shards at once (vote_driver.go).
package replica
