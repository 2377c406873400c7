package backup

import (
	"strings"
	"time"
)

// Version 0.7.0 deletes no mark, and records which ones it has chosen to ignore. An upgrade must not stop a ring for those.
//
// Its members share the promotionState. They refuse servers while By is set, drop Found whenever they write, and add each
// mark that they find to Forgotten, whether it counts or not.

// verdicts are the fields of the promotionState that only members of 0.7.0 set.
type verdicts struct {
	// Rival is the last promotion that the ring has run through, or nil.
	Rival *rival `json:"rival,omitempty"`
	// Dismissed is when the operator last put the ring back into service, or restored it.
	Dismissed time.Time `json:"dismissed,omitzero"`
}

// A rival has the new ring and the time from the name of a mark.
type rival struct {
	By string    `json:"by"`
	At time.Time `json:"at"`
}

// upholds reports whether a mark counts although it is in Forgotten, because a member of 0.7.0 has put it there.
func (s *promotionState) upholds(m mark) bool {
	if s.By != "" && len(s.Found) == 0 {
		return true
	}
	return s.Rival != nil && strings.Contains(m.Name, s.Rival.At.UTC().Format(linkLayout)+markTag)
}

// hasOutlived reports whether members of 0.7.0 would ignore a mark that they have not found yet. They look only in a ring with
// increments.
func (v verdicts) hasOutlived(m mark, hasIncrements bool) bool {
	isDismissed := !m.Modified.IsZero() && m.Modified.Before(v.Dismissed) && v.Dismissed.Before(time.Now())
	return isDismissed || !m.isStated && !hasIncrements
}
