package register

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

func TestUvarint(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := rapid.SliceOfN(rapid.Byte(), 0, 12).Draw(t, "bytes")
		for i := range rapid.IntRange(0, len(b)).Draw(t, "continuation bytes") {
			b[i] |= 0x80
		}
		d := decoder{b: b}
		got := d.uvarint()
		if want, n := binary.Uvarint(b); got != want || (d.err == nil) != (n > 0) || n > 0 && len(d.b) != len(b)-n {
			t.Fatalf("got %d with %d bytes left (%v), want %d from %d bytes", got, len(d.b), d.err, want, n)
		}
	})
}

func TestCellCodec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := anyCell(t)
		b := AppendCell([]byte("before"), &c)[len("before"):]
		got, err := DecodeCell(b)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(c, got); diff != "" {
			t.Fatal(diff)
		}
		if front, err := DecodeFront(b); err != nil || front != c.Front() || front.IsTombstone() != c.Value.IsTombstone() {
			t.Fatalf("want front %+v, decoded %+v (%v)", c.Front(), front, err)
		}
		brief, err := DecodeBrief(b)
		if err != nil {
			t.Fatal(err)
		}
		c.Value.Tags, c.Value.Undo = nil, nil
		c.Value.Lineage = c.Value.Lineage[:min(1, len(c.Value.Lineage))]
		if diff := cmp.Diff(c, brief, cmpopts.EquateEmpty()); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestDecodeCellRefuses(t *testing.T) {
	c := Cell{Accepted: Ballot{4, 1}, Value: Value{Live: true, Lineage: []Past{{Ballot{3, 1}, Ballot{2, 1}}, {}}}}
	good := AppendCell(nil, &c)
	if _, err := DecodeCell(good); err != nil {
		t.Fatal(err)
	}
	for n := range good {
		if _, err := DecodeCell(good[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted as a cell", n, len(good))
		}
	}
	long, twice := c, c
	long.Value.Lineage = nil
	for i := range uint64(maxEncodedLineage + 1) {
		long.Value.Lineage = append(long.Value.Lineage, Past{Write: Ballot{Time: 1000 - i}})
	}
	twice.Value.Lineage = []Past{{Write: Ballot{3, 1}}, {Write: Ballot{3, 1}}}
	flags := AppendCell(nil, &c)
	flags[1+1+8] = 0x81
	for _, tt := range []struct {
		name string
		b    []byte
		want string
	}{
		{"future version", append([]byte{2}, good[1:]...), "encoding version 2; this build reads version 1"},
		{"unknown flags", flags, "unknown flags 0x81; a newer build wrote this"},
		{"a lineage over the limit", AppendCell(nil, &long), "lineage of 83 writes exceeds the limit of 82"},
		{"a lineage out of order", AppendCell(nil, &twice), "lineage is out of order"},
	} {
		if _, err := DecodeCell(tt.b); err == nil || !strings.Contains(err.Error(), tt.want) || !strings.HasPrefix(err.Error(), "register: cell of ") {
			t.Errorf("%s: %v; want %q", tt.name, err, tt.want)
		}
	}
}

func FuzzDecodeCell(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add([]byte{})
	for _, c := range []Cell{
		{},
		{Accepted: Ballot{4, 1}, Value: Value{Live: true, Data: []byte("v"), Flags: 7, Create: 3, Lineage: []Past{{Ballot{3, 1}, Ballot{2, 1}}, {}}}},
		{Accepted: Ballot{MaxTime, 1 << 63}, Value: Value{Lineage: []Past{{Ballot{MaxTime, 1}, Ballot{MaxTime, 1}}}}},
	} {
		f.Add(AppendCell(nil, &c))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeCell(b)
		if err != nil {
			return
		}
		again, err := DecodeCell(AppendCell(nil, &c))
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if diff := cmp.Diff(c, again); diff != "" {
			t.Fatal(diff)
		}
	})
}

// TestCellDataAliasing checks that a decoded cell aliases its input and that a clone does not. It also
// checks that DropData on a copy leaves the original's data intact.
func TestCellDataAliasing(t *testing.T) {
	c := Cell{Accepted: Ballot{4, 1}, Value: Value{Live: true, Data: []byte("data"), Intent: &Intent{Txn: TxnID{Start: Ballot{2, 1}}, New: Content{Live: true, Data: []byte("new")}}}}
	b := AppendCell(nil, &c)
	borrowed, err := DecodeCell(b)
	if err != nil {
		t.Fatal(err)
	}
	own, bare := borrowed, borrowed
	own.Value.CloneData()
	bare.Value.DropData()
	clear(b)
	if diff := cmp.Diff(c, own); diff != "" {
		t.Errorf("the clone was changed: %s", diff)
	}
	if n := bare.Value.Size(); n != 0 {
		t.Errorf("%d bytes remain after DropData", n)
	}
	if n := borrowed.Value.Size(); n != c.Value.Size() {
		t.Errorf("DropData on a copy left the original with %d bytes", n)
	}
}
