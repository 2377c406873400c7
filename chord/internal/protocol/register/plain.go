package register

// Plain is the part of a cell that a listing of names needs, for a cell without a holder or an intent. It
// is small because a listing may hold millions of them.
type Plain struct {
	// Accepted, Live and Create are copied from the cell and its value, and Stamp is Value.Stamp.
	Accepted      Ballot
	Create, Stamp uint64
	Live          bool
}

// Cell returns a cell with the fields of p, which are the ones that hosts see, without data.
func (p *Plain) Cell() *Cell {
	return &Cell{Accepted: p.Accepted, Value: Value{Live: p.Live, Create: p.Create, Hidden: true, Shown: p.Stamp}}
}

// plainHead decodes a plain cell up to its lineage. It returns the ballot, and stores the fields that Plain
// needs in v. It returns false if the cell is not plain.
func (d *decoder) plainHead(v *Value) (accepted Ballot, plain bool) {
	d.version()
	accepted = d.ballot()
	flags := d.flags()
	if d.err != nil || flags&(cellHolding|cellIntent|cellTags) != 0 {
		return Ballot{}, false
	}
	v.Live, v.Create, v.Hidden = flags&cellLive != 0, d.time(), flags&cellHidden != 0
	d.uvarint() // skip the host's flags
	if v.Hidden {
		v.Shown = d.time()
	}
	if flags&cellExpires != 0 {
		d.duration()
	}
	return accepted, true
}

// DecodePlain decodes a Plain from the output of AppendCell, and reports whether the cell is plain. It does
// not allocate.
func DecodePlain(b []byte) (p Plain, plain bool, err error) {
	d := decoder{b: b}
	var v Value
	if p.Accepted, plain = d.plainHead(&v); !plain {
		return Plain{}, false, d.cellError(len(b))
	}
	var last [1]Past
	if d.lineageLen() > 0 {
		last[0] = d.past(0, Past{})
		v.Lineage = last[:]
	}
	p.Create, p.Stamp, p.Live = v.Create, v.Stamp(), v.Live
	return p, true, d.cellError(len(b))
}

// AppendPlain appends the encoding that AppendCell would produce for DecodeBrief(b), except for the data,
// which it returns separately. It does not allocate. If b is not a valid plain cell, it appends nothing.
func AppendPlain(dst, b []byte) (_, data []byte, plain bool) {
	d := decoder{b: b}
	if _, plain := d.plainHead(&Value{}); !plain {
		return dst, nil, false
	}
	head := b[:len(b)-len(d.b)]
	n := d.lineageLen()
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
