package register

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBatchValid(t *testing.T) {
	valid := func() *Batch {
		return &Batch{Accesses: []Access{{Key: "a", Read: true}, {Key: "b", Change: &Change{}}}, Sessions: []string{"s", "t"}}
	}
	require.True(t, valid().Valid())
	for name, damage := range map[string]func(b *Batch){
		"no write":                   func(b *Batch) { b.Accesses[1].Change = nil },
		"an empty key":               func(b *Batch) { b.Accesses[0].Key = "" },
		"unsorted keys":              func(b *Batch) { b.Accesses[0].Key = "c" },
		"a repeated key":             func(b *Batch) { b.Accesses[0].Key = "b" },
		"a repeated session":         func(b *Batch) { b.Sessions[1] = "s" },
		"a session that is accessed": func(b *Batch) { b.Accesses[0].Key = SessionKey("s") },
		"a guard":                    func(b *Batch) { b.Accesses[1].Change.Guard = true },
		"a negative lifetime":        func(b *Batch) { b.Accesses[1].Change.Expires = -1 },
		"a token of 54 bits":         func(b *Batch) { b.Accesses[1].Change.Holding.Token = MaxTime + 1 },
		"too much data":              func(b *Batch) { b.Accesses[1].Change.Data = make([]byte, MaxBatchData) },
		"too many fences":            func(b *Batch) { b.Fences = make([]Fence, MaxTags+1) },
		"too many keys and sessions": func(b *Batch) {
			for i := range MaxBatchKeys - 3 {
				b.Sessions = append(b.Sessions, fmt.Sprintf("u%03d", i))
			}
		},
	} {
		b := valid()
		damage(b)
		require.False(t, b.Valid(), name)
	}
}

func TestBatchConditions(t *testing.T) {
	at := func(time uint64) Past { return Past{Write: Ballot{time, 1}, Op: OpID{time - 1, 1}} }
	entry := Value{Live: true, Lineage: []Past{at(10), {}}}
	tombstone := Value{Lineage: entry.Lineage}
	held, intended := entry, entry
	held.Session, intended.Intent = "s", &Intent{}
	for _, c := range []struct {
		name     string
		access   Access
		cur      Value
		sessions []string
		want     Outcome
	}{
		{"unchanged", Access{Read: true, Stamp: 10, Live: true, Write: at(10).Write}, entry, nil, Done},
		{"changed", Access{Read: true, Stamp: 9, Live: true}, entry, nil, Refused},
		{"another write with the same stamp", Access{Read: true, Stamp: 10, Live: true, Write: Ballot{10, 2}}, entry, nil, Refused},
		{"created and deleted", Access{Read: true}, tombstone, nil, Refused},
		{"a tombstone that was collected", Access{Read: true, Stamp: 10}, Value{}, nil, Done},
		{"deleted and collected", Access{Read: true, Stamp: 10, Live: true}, Value{}, nil, Refused},
		{"an intent", Access{}, intended, nil, Held},
		{"an unlisted holder", Access{}, held, []string{"t"}, Held},
		{"a listed holder", Access{}, held, []string{"s"}, Done},
	} {
		c.access.Change = &Change{Data: []byte("new")}
		next, outcome := (&Batch{Accesses: []Access{c.access}, Sessions: c.sessions}).Apply([]Value{c.cur}, at(20))
		require.Equal(t, c.want, outcome, c.name)
		if outcome == Done {
			require.Equal(t, "new", string(next[0].Data), c.name)
			require.Equal(t, uint64(20), next[0].Index(), c.name)
			require.Equal(t, c.cur.Holder(), next[0].Holder(), c.name)
		}
	}
}
