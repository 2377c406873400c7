package reconfig

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// hundredKeys is a CellStore that counts how often it is read.
type hundredKeys struct{ read int }

func (h *hundredKeys) Keys(string) (keys []string, last string, more bool, err error) {
	h.read++
	for i := range 100 {
		keys = append(keys, fmt.Sprint("k", i))
	}
	return keys, "", false, nil
}

func (*hundredKeys) Drop([]string) error { return nil }

// A member purges at each start. If it owns every key, it must not scan its disk for that.
func TestPurgeReadsOnlyWhereKeysMayBeForeign(t *testing.T) {
	for _, c := range []struct{ members, self, read, least, most int }{
		{members: 3, self: 0},
		{members: 4, self: 0, read: 1, least: 1, most: 99},
		{members: 3, self: 9, read: 1, least: 100, most: 100},
	} {
		conf := &ring.Configuration{Epoch: 1, New: ring.Side{Replicas: 3}}
		for i := range c.members {
			conf.New.Members = append(conf.New.Members, ring.Member{ID: ring.NodeID([]byte{byte(i)}), Tokens: 64})
		}
		conf.Sort()
		var h hundredKeys
		dropped, err := Purge(&h, ring.NewPlacement(conf), ring.NodeID([]byte{byte(c.self)}))
		require.NoError(t, err)
		require.Equal(t, c.read, h.read, "%+v", c)
		require.True(t, c.least <= dropped && dropped <= c.most, "%+v: %d dropped", c, dropped)
	}
}
