package backup

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

// A ring that takes over from another leaves a mark among that ring's files. Its name is
// replaced-RING-TIME-takeover-by-NEW_RING. Only the name matters, so that an operator can create the file.

const (
	markPrefix = "replaced-"
	// markTag tells these marks from those of 0.7.0, which have a random tag or none.
	markTag = "-takeover"
	// markSuffix matches what follows the name of the replaced ring. It captures the tag and the new ring.
	markSuffix = `-\d{8}T\d{6}\.\d{3}Z(-[a-z2-7]+)?-by-(.+)`
)

var (
	anyMark       = regexp.MustCompile(`^` + markPrefix + `.+` + markSuffix)
	markAfterRing = regexp.MustCompile(`^` + markSuffix)
)

// IsMark reports whether a file is the mark of a takeover. The prefix alone could also begin the name of a snapshot.
func IsMark(name string) bool { return anyMark.MatchString(name) }

// IsBesideMarks reports whether a file has a name that a ring gives to those in its snapshot_dir, the only place in which it
// looks for marks. ring is its RingLabel.
func IsBesideMarks(name, ring string) bool {
	_, isIncrement := ParseLink(name)
	return isIncrement || SnapshotID(name) != "" && strings.HasPrefix(name, "chord-"+ring+"-")
}

// NewMarkName returns a name for the mark with which one ring replaces another. Both are given by their RingLabel. The
// time makes the name unique, and only members of 0.7.0 interpret it.
func NewMarkName(ring, by string) string {
	return markPrefix + ring + "-" + time.Now().UTC().Format(linkLayout) + markTag + "-by-" + by
}

// PutMark stores a mark.
func PutMark(ctx context.Context, s Store, name string) error {
	write := func(w io.Writer) error {
		_, err := fmt.Fprintln(w, "Another ring has taken over. While this file exists, the replaced ring serves no keys, and saves nothing.")
		return err
	}
	return s.Put(ctx, name, true, write, func(io.Reader) error { return nil })
}

// A mark is the file of a takeover.
type mark struct {
	File
	// by is the RingLabel of the ring that has taken over.
	by string
	// isStated is set if the operator has passed -take-over. Version 0.7.0 also left a mark if -drill was forgotten.
	isStated bool
}

// id returns a hash of the mark's name, which a copy of the target keeps.
func (m mark) id() string { return shortHash(m.Name) }

// listMarks returns the marks for a ring.
func listMarks(ctx context.Context, s Store, ring string) (found []mark, _ error) {
	files, err := s.List(ctx, markPrefix+ring+"-")
	for _, f := range files {
		parts := markAfterRing.FindStringSubmatch(strings.TrimPrefix(f.Name, markPrefix+ring))
		if parts != nil { // Otherwise it may be the mark of a ring with a longer name.
			found = append(found, mark{File: f, by: clip(parts[2]), isStated: parts[1] == markTag})
		}
	}
	return found, err
}
