package register

// Plain is what a listing of names needs to know of a cell that has no holder and no intent. There
// may be millions of them.
type Plain struct {
	// Accepted, Live and Create are those of the cell and its value, and Stamp is Value.Stamp.
	Accepted      Ballot
	Create, Stamp uint64
	Live          bool
}

// Cell returns the cell with what hosts see of it but for its data.
func (p *Plain) Cell() *Cell {
	return &Cell{Accepted: p.Accepted, Value: Value{Live: p.Live, Create: p.Create, Hidden: true, Shown: p.Stamp}}
}

// plainHead reads a cell up to its lineage, if it is plain: its ballot, and into v what Plain needs.
func (d *decoder) plainHead(v *Value) (accepted Ballot, plain bool) {
	d.version()
	accepted = d.ballot()
	flags := d.flags()
	if d.err != nil || flags&(cellHolding|cellIntent|cellTags) != 0 {
		return Ballot{}, false
	}
	v.Live, v.Create, v.Hidden = flags&cellLive != 0, d.time(), flags&cellHidden != 0
	d.uvarint() // the flags of hosts
	if v.Hidden {
		v.Shown = d.time()
	}
	if flags&cellExpires != 0 {
		d.duration()
	}
	return accepted, true
}

// DecodePlain reads what is needed of a cell that AppendCell wrote, if it is plain. It takes no
// memory.
func DecodePlain(b []byte) (p Plain, plain bool, err error) {
	d := decoder{b: b}
	var v Value
	if p.Accepted, plain = d.plainHead(&v); !plain {
		return Plain{}, false, d.cellError(len(b))
	}
	var last [1]Past
	if d.writes() > 0 {
		last[0] = d.past(0, Past{})
		v.Lineage = last[:]
	}
	p.Create, p.Stamp, p.Live = v.Create, v.Stamp(), v.Live
	return p, true, d.cellError(len(b))
}

// AppendPlain appends what AppendCell would make of DecodeBrief(b), if that is a plain cell, but
// for its data: that is returned. It takes no memory. Of any other b it appends nothing.
func AppendPlain(dst, b []byte) (_, data []byte, plain bool) {
	d := decoder{b: b}
	if _, plain := d.plainHead(&Value{}); !plain {
		return dst, nil, false
	}
	head := b[:len(b)-len(d.b)]
	n := d.writes()
	var last []byte
	var p Past
	for i, from := uint64(0), d.b; i < n; i++ {
		if p = d.past(i, p); i == 0 {
			last = from[:len(from)-len(d.b)]
		}
	}
	if d.err != nil {
		return dst, nil, false
	}
	return append(append(append(dst, head...), byte(min(n, 1))), last...), d.b, true
}
