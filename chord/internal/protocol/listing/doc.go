// Package listing lists the keys under a prefix atomically, although each key is a separate register with
// its own owners. It uses a double collect: it reads the keys from the members, and then checks that they
// have not changed. The node and the simulations both run it through the Ring interface.
//
// A listing asks every member for its cells under the prefix, or only for a checksum to compare with the
// local cells. A key is known once a quorum of its owners reports the same accepted ballot. The listing
// then asks the same members what has become durable since their answers. A key that none of them reports
// still had its value just before the first of those requests was sent, because the quorum that reported
// the value still held it then. If that is true of every key that the result depends on, the result was
// accurate at that instant. A changed key does not matter if it folds into a group that also has an
// unchanged key. Otherwise the listing merges the changes and asks again, a bounded number of times. Keys
// on which the owners keep disagreeing are read individually.
//
//	node                                  every member
//	 |-- which cells are under prefix p? --->|  complete once a quorum of each key's owners has answered
//	 |<------------- cells, counter ---------|
//	 |-- what changed since the counter? --->|  the same members
//	 |<------------- nothing ----------------|  the result was true between the two requests
//	 |<------------- k7 ---------------------|  if callers could see that change, merge it and ask again
//
// A key may have an intent, in which case the transaction's status determines its value. The statuses are
// read, all as of one instant, between the members' answers and the request for changes. That instant
// becomes the instant of the listing. A transaction that was pending then has been nudged, so it validates
// its reads again. A transaction without a status has just finished, and its keys count as changed.
//
// Keys held by sessions are treated similarly. The sessions are read once the instant is found, and one that
// is live then was also live at the instant. The key of a session that has ended is released, and counts as
// changed.
//
// If every member owns every key, one member of the quorum need not be asked for changes, which saves the
// second round trip if all the others are near; see witness.go.
//
//	near members               node                       witness
//	 |<---- which cells? -------|                            |
//	 |----- cells, counter ---->|--- checksum of the page? ->|
//	 |                          |<-- the same checksum ------|  its instant is the listing's
//	 |<---- what changed? ------|                            |
//	 |----- nothing ----------->|                            |
//
// List is atomic in this way. Scan and Stamps are not: they return each key as of some instant during
// the call.
package listing
