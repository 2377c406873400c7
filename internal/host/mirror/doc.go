// Package mirror keeps a copy of a storage in a host's process, so that the host reads snapshots without a round
// trip. It uses only the contract of package backend.
//
// The copy is the draft. It is filled by a first cursor of the change feed and a scan. Each round then reads
// the keys that the feed names, unless their entries come with them. Those reads happen at different instants, so the draft can hold half of
// another server's transaction. What a host reads is a View, which never does.
//
// # At the holder of the lock
//
// Nobody else writes, so the draft is a view once a round has passed that began after the lock's fence was
// raised. Each write enters the draft before it returns. Writes that conflict run one at a time, so they enter in
// the storage's order. A round discards what it has read of a key that was being written, and reads it again
// later. It therefore adds only foreign writes: those that bypass the holder, such as an operator's.
//
// # At a standby
//
// If the feed names nothing, the draft is the storage's state. Under load that never happens, so the holder also
// stores its writes in a journal of numbered segments. A standby reads the newest number before a round (m) and
// after it (n). The draft then has every write of the segments up to m. It has none beyond segment n+2, because
// the holder puts all writes that were in flight when it stored n+1 into n+2. Replaying the segments from m+1 to
// n+2 over the draft thus gives the holder's state at the end of n+2. No round depends on an earlier one's
// segments, so the journal needs no recovery.
//
// Foreign writes arrive key by key everywhere. rule.go lists the rules that this argument relies on, and state.go the
// states of a Mirror with their transitions.
//
// # Storage
//
// A View is a copy-on-write B-tree (view.go), over a scratch Pebble once it outgrows its memory (scratch.go). The
// journal (journal.go) exists only with the deprecated standby reads. Its segments are ordinary keys under
// hostkeys.Journal, so they need no ring level.
package mirror
