package listing

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A listing goes on with the first members that cover the ring. If one of those has missed many writes, as after an
// absence, the listing would have to settle each of those keys. It is cheaper to start over and wait for one more
// member, which outvotes it.

// disputedShare is the inverse of the share of a full page on which the participating members may disagree.
const disputedShare = 4

// errTooNarrow means that the listing should start over with more members.
var errTooNarrow = errors.New("the members that have answered disagree on too many keys")

// width says how many members a try needs. The zero value accepts any that cover the ring.
type width struct {
	atLeast int
	// mayGrow is set until a try has waited for more members in vain.
	mayGrow bool
}

// require returns enough, with the further condition that w.atLeast of the members have answered.
func (w width) require(members []ring.Node, enough Enough) Enough {
	if w.atLeast == 0 {
		return enough
	}
	return func(answered func(ring.Node) bool) bool {
		count := 0
		for _, m := range members {
			if answered(m) {
				count++
			}
		}
		return count >= w.atLeast && enough(answered)
	}
}

// checkWidth returns errTooNarrow if it is worth starting over with more members.
func (l *listing) checkWidth() error {
	if l.width.mayGrow && len(l.answers) < len(l.members) && len(l.disputed)*disputedShare > maxPage {
		return errTooNarrow
	}
	return nil
}

// widthAfter returns the width of the next try, after this one has ended with err.
func (l *listing) widthAfter(err error) width {
	switch {
	case errors.Is(err, errTooNarrow):
		return width{atLeast: len(l.answers) + 1, mayGrow: true}
	case l.width.atLeast > 0 && len(l.answers) == 0:
		return width{}
	}
	return l.width
}
