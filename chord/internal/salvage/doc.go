// Package salvage assembles a snapshot from the data directories of stopped members.
//
// A directory is a witness for a key if its member owns the key, it has lost no writes, it is not known to be
// an old copy, and the key is outside its damaged blocks. If the witnesses are a quorum, their highest ballot
// wins, as in a round, and the other directories are ignored. Otherwise the highest ballot of any directory
// wins, and the key is in doubt. Package cut cannot do this, because it needs a quorum and a running ring.
//
// # Unfinished writes
//
//   - An intent is applied only if its transaction's status says COMMITTED (transactions.go).
//   - An open vote is settled as in package vote: as usual with a quorum of witnesses, and otherwise as in a forced
//     removal.
//   - A fenced write that looks dead stays if a quorum of witnesses holds it. Otherwise it is undone if the
//     witnesses are a quorum, or if one of them took part in the fence (decide.go).
package salvage
