package ringadmin

// RemoveRequest requests the removal of members that are permanently gone or being retired.
type RemoveRequest struct {
	// Names lists the members. All are removed in one ring change.
	Names []string `json:"names"`
	// Force removes the members even if too many are down to form a quorum. Without Confirm this is a dry
	// run, and the report says what may be lost.
	Force   bool `json:"force,omitempty"`
	Confirm bool `json:"confirm,omitempty"`
}

// RemoveReport describes the effect of a removal.
type RemoveReport struct {
	// Epoch is the epoch of the change that was started, or 0 if none was. The change is complete once the
	// ring has a later epoch that is not joint.
	Epoch uint64 `json:"epoch"`
	// Survivors lists the remaining members, sorted.
	Survivors []string `json:"survivors"`
	// AtRisk is the fraction of keys, from 0 to 1, that lose so many owners that an acknowledged write may
	// be lost. It is 0 without Force.
	AtRisk float64 `json:"at_risk"`
	// Missing lists the survivors that do not answer. A forced removal requires each of them to answer or
	// to be removed as well.
	Missing []string `json:"missing,omitempty"`
	// Unreadable lists the survivors that cannot read some of their keys. A forced removal drops those copies, so
	// these keys may lose acknowledged writes too, whatever AtRisk says.
	Unreadable []UnreadableKeys `json:"unreadable,omitempty"`
	// Disks describes the survivors that have a disk, sorted by name. It is empty without Force.
	Disks []SurvivorDisk `json:"disks,omitempty"`
}

// SurvivorDisk describes the space of a member before a forced removal.
type SurvivorDisk struct {
	Member string `json:"member"`
	// DataBytes is about the size of the keys that the member holds. RoomBytes is how much more it can copy before the
	// removal pauses until its disk is enlarged.
	DataBytes uint64 `json:"data_bytes"`
	RoomBytes uint64 `json:"room_bytes"`
}

// UnreadableKeys describes the keys that a member cannot read.
type UnreadableKeys struct {
	Member string `json:"member"`
	Count  int    `json:"count"`
	// Keys names the first of them. The HTTP API withholds them like Status.DroppedKeys.
	Keys string `json:"keys,omitempty"`
}

// VerifyQuery selects a page of keys whose copies Verify compares.
type VerifyQuery struct {
	// After is the key after which the page starts, taken from Next of the previous page.
	After string `json:"after,omitempty"`
	// Limit is the maximum number of keys to check. Zero means 10,000.
	Limit int `json:"limit,omitempty"`
	// Repair brings every owner's copy up to date.
	Repair bool `json:"repair,omitempty"`
}

// VerifyPage is the result of verifying one page of keys.
type VerifyPage struct {
	// Keys is the number of keys checked, including tombstones.
	Keys int `json:"keys"`
	// Internal is how many of those are the ring's own records, such as sessions and ACL tokens.
	Internal int `json:"internal,omitempty"`
	// Problems lists the keys whose copies differ.
	Problems []KeyProblem `json:"problems,omitempty"`
	// Repaired is the number of keys that were repaired. They are not listed in Problems.
	Repaired int `json:"repaired,omitempty"`
	// Silent names the members that did not answer. Their copies were not checked.
	Silent []string `json:"silent,omitempty"`
	// Next is the cursor for the next page, and More reports whether there is one.
	Next string `json:"next,omitempty"`
	More bool   `json:"more,omitempty"`
	// Disks lists the members whose disks were not simply found intact. The first page makes every member check
	// its files, and the first and the last page report on that. While a check is still running, ask again
	// with an After that is above all keys.
	Disks []DiskReport `json:"disks,omitempty"`
}

// DiskReport is the result of checking a member's files.
type DiskReport struct {
	Member string `json:"member"`
	// Running is set if the check has not ended.
	Running bool `json:"running,omitempty"`
	// Damaged names the files that are still damaged, and Repaired those that the member has replaced.
	Damaged  []string `json:"damaged,omitempty"`
	Repaired []string `json:"repaired,omitempty"`
	// Error says why the check or the repair has failed.
	Error string `json:"error,omitempty"`
}

// KeyProblem describes a key whose copies differ.
type KeyProblem struct {
	Key string `json:"key"`
	// Missing names the owners that have no copy, and Behind those that have an outdated one.
	Missing []string `json:"missing,omitempty"`
	Behind  []string `json:"behind,omitempty"`
	// Copies is the number of owners that have the newest copy, and Owners the total number of owners.
	Copies int `json:"copies"`
	Owners int `json:"owners"`
	// Error says why the key could not be repaired.
	Error string `json:"error,omitempty"`
}

// SyncProgress is a member's progress in copying the keys that it will own.
type SyncProgress struct {
	// Keys and Bytes count the data copied so far.
	Keys  uint64 `json:"keys"`
	Bytes uint64 `json:"bytes"`
	// Rate is the average rate since copying began, in bytes per second.
	Rate float64 `json:"rate"`
	// Done is the completed fraction, from 0 to 1. SecondsLeft estimates the remaining time at the current
	// rate, or is -1 if there is no estimate yet.
	Done        float64 `json:"done"`
	SecondsLeft float64 `json:"seconds_left"`
}

// RepairStatus is the state of anti-entropy on a node.
type RepairStatus struct {
	// Running reports that a comparison is in progress. With names the peer, and Done is the completed
	// fraction, from 0 to 1.
	Running bool    `json:"running"`
	With    string  `json:"with,omitempty"`
	Done    float64 `json:"done,omitempty"`
	// Behind names the members with which this member still has to compare copies because one of the two
	// came back after an absence.
	Behind []string `json:"behind,omitempty"`
	// Received and Given count the copies repaired on this node and on other nodes since this node started.
	Received uint64 `json:"received"`
	Given    uint64 `json:"given"`
	// LastSeconds is the time since the last full comparison with all members finished, or -1 if none has.
	LastSeconds float64 `json:"last_seconds"`
}
