package register

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// cellWithLargeToken is what earlier versions stored for a put of "v" with a fence of the lock
// "app/lock" and the token 1798332549843571931, which has 61 bits.
const cellWithLargeToken = "0104000000000000000121030001086170702f6c6f636bdba9cbabd1bdbdfa1800000d000000000000000000000000000203000000000000000102000000000000000100000000000000000000000000000000000076"

func TestStoredCellWithLargeTokenIsRead(t *testing.T) {
	stored, err := hex.DecodeString(cellWithLargeToken)
	require.NoError(t, err)

	c, err := DecodeCell(stored)
	require.NoError(t, err)
	require.Equal(t, "v", string(c.Value.Data))
	require.Equal(t, []Tag{{Fence: Fence{Key: "app/lock", Token: MaxTime}}}, c.Value.Tags, "earlier versions cannot decode a larger token")

	brief, err := DecodeBrief(stored)
	require.NoError(t, err)
	require.Equal(t, "v", string(brief.Value.Data))

	fences := Fences{"app/lock": {Key: "app/lock", Sealed: Attempt{Token: MaxTime, Number: 1}}}
	require.False(t, fences.Dead(1, &c.Value), "no fence may outdate the clamped token")
}
