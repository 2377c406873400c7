package backup

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	// linkPrefix begins the name of every increment.
	linkPrefix = "inc-"
	linkLayout = "20060102T150405.000Z"
	// noParent stands for the parent of the first increment of a chain.
	noParent = "none"
	// recordsSuffix marks the increments that have records, so that a reader need not open the others to find them.
	recordsSuffix = "-acl"
	// These characters follow the hyphen, and the digits with which the ID of a snapshot begins.
	afterHyphen, afterDigits = ".", ":"
)

var (
	linkName = regexp.MustCompile(
		`^inc-([0-9a-f]{8}.*)-(\d{8}T\d{6}Z-[a-z2-7]{8})-(\d{6,9})-([0-9T.]{19}Z)-(none|[a-z2-7]{8})-([a-z2-7]{8})(-acl)?(\.age)?$`)
	snapshotID = regexp.MustCompile(`^.*-(` + stampAndTag + `)(?:\.|$)`)
)

// A Link is the name of an increment, which gives its place in a chain. It applies to its parent. If its Number is 1, it
// also applies to its snapshot.
type Link struct {
	// Ring and Base are the RingOf and the SnapshotID of that snapshot.
	Ring, Base string
	Number     int
	At         time.Time
	// Tag is random, so two writers never choose the same name. Parent is the tag of the previous increment.
	Parent, Tag           string
	HasRecords, Encrypted bool
}

// ParseLink is the inverse of Link.Name.
func ParseLink(name string) (_ Link, ok bool) {
	m := linkName.FindStringSubmatch(name)
	if m == nil {
		return Link{}, false
	}
	l := Link{Ring: m[1], Base: m[2], Parent: m[5], Tag: m[6], HasRecords: m[7] != "", Encrypted: m[8] != ""}
	l.Number, _ = strconv.Atoi(m[3])
	l.At, _ = time.Parse(linkLayout, m[4])
	return l, l.Name() == name // which also rules out errors above
}

// Name returns the name of the file.
func (l Link) Name() string {
	name := fmt.Sprintf("%s%06d-%s-%s-%s", l.siblingPrefix(), l.Number, l.At.UTC().Format(linkLayout), l.Parent, l.Tag)
	if l.HasRecords {
		name += recordsSuffix
	}
	if l.Encrypted {
		name += encryptedSuffix
	}
	return name
}

// siblingPrefix begins the names of all increments of the same snapshot.
func (l Link) siblingPrefix() string { return linkPrefix + l.Ring + "-" + l.Base + "-" }

// IncrementRange returns the bounds for Store.Range that enclose a ring's increments, from those of the snapshot with the
// ID from, up to but without those of to. An empty ID means no limit. The range may also have other files.
func IncrementRange(ring, from, to string) (after, before string) {
	prefix := linkPrefix + ring + "-"
	return prefix + from, prefix + cmp.Or(to, afterDigits)
}

// AfterSnapshot returns a bound for IncrementRange that lies just behind the increments of the snapshot with an ID.
func AfterSnapshot(id string) string { return id + afterHyphen }

// AllIncrements returns the bounds for Store.Range that enclose the increments of all rings.
func AllIncrements() (after, before string) {
	return linkPrefix, strings.TrimSuffix(linkPrefix, "-") + afterHyphen
}

// HasParent reports whether the increment continues a chain.
func (l Link) HasParent() bool { return l.Parent != noParent }

// ParentPattern returns what is known of the parent's name, as a pattern for a shell.
func (l Link) ParentPattern() string {
	if l.Number == 1 {
		return fmt.Sprintf("%s%s-*-%s*", linkPrefix, l.Ring, l.Parent)
	}
	return fmt.Sprintf("%s%06d-*-%s*", l.siblingPrefix(), l.Number-1, l.Parent)
}

// Next returns the link that follows l, which is zero at the start of a chain. base is the name of the newest snapshot.
func (l Link) Next(base string, at time.Time) Link {
	next := Link{Ring: RingOf(base), Base: SnapshotID(base), Number: 1, Parent: cmp.Or(l.Tag, noParent), Tag: newTag()}
	if next.Base == l.Base {
		next.Number = l.Number + 1
	}
	// Times rise along a chain, whatever the clocks do. Rounding up keeps a point from holding later writes than it claims.
	if at.Before(l.At) {
		at = l.At
	}
	next.At = at.Truncate(time.Millisecond).Add(time.Millisecond).UTC()
	return next
}

// SnapshotID returns the timestamp and the tag in the name of a scheduled snapshot, or "" for any other name.
func SnapshotID(name string) string {
	m := snapshotID.FindStringSubmatch(name)
	if m == nil || linkName.MatchString(name) {
		return ""
	}
	return m[1]
}

// StartOf returns the second in which the save of the snapshot with that ID began. Its cut is later.
func StartOf(snapshotID string) time.Time {
	stamp, _, _ := strings.Cut(snapshotID, "-")
	return timeOfStamp(stamp)
}
