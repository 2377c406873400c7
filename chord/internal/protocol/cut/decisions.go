package cut

import "slices"

const (
	// decisionBytes limits the memory for the decisions of a Reader. A key that does not fit is decided
	// again each time it is read.
	decisionBytes = 32 << 20
	// decisionOverhead is the approximate size of a decision without its key and data.
	decisionOverhead = 384
)

// decision is the cell that a key had at the instant, for a key on which the views differ.
type decision struct {
	cell *cell // nil if the key had no cell
	// inFlight means that no quorum agreed, so the key was decided from its later history.
	inFlight bool
}

// decisions caches decided keys. The evidence for a decision does not last, because lineages advance and
// views are lost.
type decisions struct {
	byKey map[string]decision
	bytes int
}

// reserve accounts for n more bytes if they fit.
func (d *decisions) reserve(n int) bool {
	if d.bytes+n > decisionBytes {
		return false
	}
	d.bytes += n
	return true
}

// remember stores a decision, without the cell's data, if it fits.
func (d *decisions) remember(key string, c *cell, inFlight bool) {
	if !d.reserve(len(key) + decisionOverhead) {
		return
	}
	if c != nil {
		own := *c
		own.Value.DropData()
		own.Value.Lineage = slices.Clone(own.Value.Lineage)
		c = &own
	}
	if d.byKey == nil {
		d.byKey = map[string]decision{}
	}
	d.byKey[key] = decision{c, inFlight}
}
