package listing

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Enough reports whether the members that have answered a request suffice. Once it is true, it stays true
// as more members answer.
type Enough func(answered func(ring.Node) bool) bool

// Covering is satisfied by members that include a quorum of every key's owners in conf.
func Covering(conf *ring.Configuration) Enough {
	return func(answered func(ring.Node) bool) bool {
		return conf.Covers(func(m ring.Member) bool { return answered(m.ID.Node()) })
	}
}

// AllOf is satisfied once all of the given members have answered.
func AllOf(members []ring.Node) Enough {
	return func(answered func(ring.Node) bool) bool {
		return !slices.ContainsFunc(members, func(m ring.Node) bool { return !answered(m) })
	}
}

// RepliedIn returns a function that reports whether a member has an entry in replies.
func RepliedIn[R any](replies map[ring.Node]R) func(ring.Node) bool {
	return func(m ring.Node) bool {
		_, ok := replies[m]
		return ok
	}
}
