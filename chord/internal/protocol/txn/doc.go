// Package txn implements serializable transactions and atomic listings over independent registers, with a
// two-phase commit that any node can finish.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// The protocol follows ScalarDB's Consensus Commit (Yamada et al., VLDB 2023), which is based on Cherry
// Garcia (Dey et al., ICDE 2015). Writes are buffered until the commit. Each written key then gets an
// intent next to its old value, and a single register, the transaction's status, decides the outcome for
// all of them. A node that finds an intent reads the status and resolves the intent accordingly. The older
// transaction wins a conflict (wound-wait; Rosenkrantz et al. 1978).
//
// If the Registers are also a Voter, a small transaction without listings first tries to commit in one
// round trip, by a vote of the members. A one-shot transaction then reads this member's own values, which the
// vote checks. Intents are the fallback, and guarantee progress.
//
// A commit through intents has six steps:
//
//  1. Create the status as PENDING, with the list of written keys.
//  2. Place the intents, each with a conditional change.
//  3. Validate the keys and listings that were read but not written.
//  4. Change the status from PENDING to COMMITTED. This fails if the transaction was aborted. If a reader
//     has nudged the status since step 3 began, repeat step 3.
//  5. Apply the intents.
//  6. Delete the status.
//
// A reader that finds an intent acts on its status (read.go). It applies the intent if that is COMMITTED, removes
// it if that is ABORTED, and returns the old value if that is PENDING. If there is no status, it reads the key
// again, because the intent may have just been applied. An intent that is still there then counts as aborted.
//
// A reader nudges a pending status when it returns the old value under an intent. The transaction is then
// ordered after that reader, so its own reads must be validated after that point too. If a transaction has
// read only keys that it also writes, its intents protect everything that it depends on. It then skips step
// 3, and readers need not nudge it.
//
// The package is pure: it waits, reads and writes only through Registers. The simulation runs it in
// deterministic coroutines, and a node runs the same code in goroutines.
package txn
