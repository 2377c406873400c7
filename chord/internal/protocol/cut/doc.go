// Package cut reads a consistent cut of a ring: its contents at one instant, however large they are and
// however long the read takes.
//
// The members pause for a few milliseconds, each opens a view of its store, and they resume. If all of them
// were paused from the last one's pause to the first one's resumption, there was an instant at which every
// view matched its member's store. The protocol does not rely on timing for this: each member reports
// whether it stayed paused until it was told to resume.
//
// The members with views must include a quorum of every key's owners. The package merges their views in
// key order, one page at a time. If a quorum agrees on a cell, that cell is the key's value. Otherwise a
// write was in flight at the instant, and the key's lineage shows which cell took effect. If the lineage
// does not show that, or no view holds the right cell, the read fails with ErrUndecided. It never guesses.
// Lineages are short, so the keys that changed around the instant are decided first.
//
// Intents are resolved according to the statuses in the views, so each transaction appears either
// completely or not at all. Likewise, the sessions in the views determine which locks were held.
package cut
