package snapfile

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// TestFailedInputIsNotDamage breaks the input at each byte, with the error of a broken HTTP connection.
func TestFailedInputIsNotDamage(t *testing.T) {
	whole := packed(t, 3, false)
	none := func(*jsonl.Entry) error { return nil }
	for at := range whole {
		broken := io.MultiReader(bytes.NewReader(whole[:at]), iotest.ErrReader(io.ErrUnexpectedEOF))
		_, err := Read(Input(broken), nil, none)
		require.EqualError(t, err, "reading failed: unexpected EOF", "%d bytes", at)
		_, err = Read(Input(bytes.NewReader(whole[:at])), nil, none)
		require.ErrorIs(t, err, ErrDamaged, "%d bytes", at)
	}
}
