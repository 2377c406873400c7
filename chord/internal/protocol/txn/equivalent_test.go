package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A commit that another node runs must check every read, including that of a missing key.
func TestEquivalentChecksEveryRead(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	r := &memRegisters{values: map[string]register.Value{
		"deleted": {Hidden: true, Shown: 3},
		"live":    {Live: true, Hidden: true, Shown: 5},
	}}
	tx := c.begin(r, ID{})
	for _, key := range []string{"deleted", "live", "missing", "new"} {
		_, err := tx.Get(r, key)
		require.NoError(t, err)
	}
	require.NoError(t, tx.Put(r, "new", []byte("v"), 0, 0))
	require.Equal(t, []Op{
		{Verb: CheckNotExists, Key: "deleted"},
		{Verb: CheckIndex, Key: "live", Index: 5},
		{Verb: CheckNotExists, Key: "missing"},
		{Verb: CheckNotExists, Key: "new"},
		{Verb: Set, Key: "new", Data: []byte("v")},
	}, tx.Equivalent(r))
}
