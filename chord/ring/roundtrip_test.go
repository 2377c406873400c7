package ring

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestEveryConfigurationIsReadableOrRefused checks that Validate, which precedes every proposal and every
// write to the disk, accepts exactly the configurations that survive the codec.
func TestEveryConfigurationIsReadableOrRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := anyConfiguration(rapid.Bool().Draw(t, "joint")).Draw(t, "configuration")
		text := rapid.OneOf(rapid.String(), rapid.StringMatching(`[ -~]{0,300}`), rapid.SampledFrom([]string{"\xff", "\u2028", "\ufffd"})).Draw(t, "text")
		number := rapid.Int().Draw(t, "number")
		m := &c.New.Members[0]
		rapid.SampledFrom([]func(){
			func() { m.Name = text },
			func() { m.Addr = text },
			func() { m.Tokens = number },
			func() { c.Restoring = text },
			func() { c.RingID = RingID(text) },
			func() { c.New.Replicas = number },
			func() { c.Level = number },
			func() { c.Epoch = uint64(number) },
		}).Draw(t, "field")()
		got, err := DecodeConfiguration(c.Encode())
		if c.Validate() != nil {
			require.Error(t, err)
			return
		}
		require.NoError(t, err)
		require.Equal(t, c, got)
	})
}

// A member refuses any encoding but its own, so these bytes may not change with the release of Go that built it.
func TestNamesKeepTheirEncoding(t *testing.T) {
	c := testConfiguration(1, 1)
	c.New.Members[0].Name = "<\"a\"&\\/>é\ufffd😀"
	require.Contains(t, string(c.Encode()), `"<\"a\"&\\/>é`+"\ufffd"+`😀"`)
}
