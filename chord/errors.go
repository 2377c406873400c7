package chord

import "fmt"

// RemovedError is the error of a node that was removed from the ring, or cannot return to it. The node has
// to start again as a new member, which an Instance does by itself.
type RemovedError struct{ Reason string }

func (e *RemovedError) Error() string {
	return e.Reason + "; it restarts as a new member with a new identity"
}

// RestoredError reports that a member's data directory is out of date, because it was restored from a
// backup or copied. By is the name of the node that noticed.
type RestoredError struct {
	Dir, By    string
	Seen, Have uint64 // the start numbers that By has seen and that the directory has
	Less       bool   // the directory's marks are lower than those announced to By
}

func (e *RestoredError) Error() string {
	why := fmt.Sprintf("this is start number %d of its member, and %q has seen number %d", e.Have, e.By, e.Seen)
	if e.Less {
		why = fmt.Sprintf("it is older than the state that the member last reported to %q", e.By)
	}
	return fmt.Sprintf("data directory %s: it was restored from a backup or copied: %s. "+
		"It lacks the promises that the member has made since. Empty the directory (move it away, if a copy of it was started by mistake) and start again: "+
		"the node rejoins as a new member and copies its keys from the others. If the disks of all members were restored, see the setting restored_disks instead", e.Dir, why)
}
