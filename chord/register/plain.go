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

// DecodePlain reads what is needed of a cell that AppendCell wrote, if it is plain. It takes no
// memory.
func DecodePlain(b []byte) (p Plain, plain bool, err error) {
	d := decoder{b: b}
	d.version()
	p.Accepted = d.ballot()
	flags := d.flags()
	if d.err != nil || flags&(cellHolding|cellIntent|cellTags) != 0 {
		return Plain{}, false, d.cellError(len(b))
	}
	v := Value{Live: flags&cellLive != 0, Create: d.time(), Hidden: flags&cellHidden != 0}
	d.uvarint() // the flags of hosts
	if v.Hidden {
		v.Shown = d.time()
	}
	if flags&cellExpires != 0 {
		d.duration()
	}
	var last [1]Past
	if d.uvarint() > 0 {
		last[0] = Past{Write: d.ballot(), Op: d.ballot()}
		v.Lineage = last[:]
	}
	p.Create, p.Stamp, p.Live = v.Create, v.Stamp(), v.Live
	return p, true, d.cellError(len(b))
}

// AppendPlain appends what AppendCell would make of DecodeBrief(b), if that is a plain cell, but
// for its data: that is returned. It takes no memory. Of any other b it appends nothing.
func AppendPlain(dst, b []byte) (_, data []byte, plain bool) {
	d := decoder{b: b}
	d.version()
	d.ballot()
	flags := d.flags()
	if flags&(cellHolding|cellIntent|cellTags) != 0 {
		return dst, nil, false
	}
	d.time()    // when it was created
	d.uvarint() // the flags of hosts
	if flags&cellHidden != 0 {
		d.time()
	}
	if flags&cellExpires != 0 {
		d.duration()
	}
	head := b[:len(b)-len(d.b)]
	n := d.uvarint()
	var last []byte
	for i, from := uint64(0), d.b; i < n && d.err == nil; i++ {
		d.ballot()
		if d.ballot(); i == 0 {
			last = from[:len(from)-len(d.b)]
		}
	}
	if d.err != nil {
		return dst, nil, false
	}
	return append(append(append(dst, head...), byte(min(n, 1))), last...), d.b, true
}
