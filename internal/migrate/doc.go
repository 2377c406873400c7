// Package migrate imports keys from other stores into a backend, and exports them again.
//
// It reads the directories of Vault's file and Raft storage, snapshots of Vault, OpenBao and Consul, the output of "consul kv
// export", and its own JSON Lines format. It writes the last two.
//
// An Import reads its source twice. The first pass writes nothing: it validates and hashes every key and
// compares it with the backend. The second pass writes the missing keys and, if requested, deletes keys
// that are not in the source. Finally, everything is read back and verified.
//
// An import is idempotent. A key that already exists with the same content is skipped, so an interrupted import
// resumes when it is run again. The imports of a move from Raft storage wait for each other, and note what they
// write; see move.go and notes.go.
package migrate
