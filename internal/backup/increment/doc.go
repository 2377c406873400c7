// Package increment reads what has changed in a ring since a mark, as of one consistent cut.
//
// The change feed names the keys, and the cut supplies their values:
//
//  1. Read the feed to its end, and keep that cursor as the next mark. If nothing has changed, stop.
//  2. Take a cut.
//  3. Read the feed to its end again, and discard that cursor.
//  4. Look up the keys of both readings in the cut. If that decides a commit that was in flight, repeat from step 3.
//
// Step 3 names every change that the cut shows, and the cut shows every change behind the next mark. A key that is
// named without need does no harm. The result therefore turns any earlier cut that was taken after the mark into this
// one. A named key that the cut lacks has been deleted, so it does not matter whether its tombstone still exists.
//
// The rest of the backups is in internal/backup. This package cannot join it, because the released method
// chord.Instance.ReadIncrement has its types in its signature.
package increment
