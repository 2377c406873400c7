// Package antientropy implements anti-entropy between two members: a Comparison finds the cells that either
// member lacks, and copies them. The node and the simulation both run it through the Pair interface.
//
// Anti-entropy is needed because an owner that was down, or whose disk lost data, lacks cells that all
// other owners have, and those keys may not be read for a long time.
//
//  1. The two members compare digests of the keys that both own, one range at a time in key order. The
//     remote member chooses where each range ends. Ranges that agree therefore cost almost no traffic. This
//     follows Dynamo, section 4.7, but uses key ranges instead of Merkle trees, because the keys are sorted
//     on both disks and no tree has to be maintained.
//  2. If a range differs, they compare its keys and ballots.
//  3. Differences that may be writes in flight are checked again after a short delay.
//  4. The newer cells are copied. The receiver applies the rules of register.Shard.Adopt, so safety does
//     not depend on the comparison.
//
// A partial comparison is given the keys that may differ, and begins at step 2.
package antientropy
