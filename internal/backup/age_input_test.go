package backup

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

// TestBrokenInputOfDecryption checks that a failed read is not taken for damage in any part of an encrypted file.
func TestBrokenInputOfDecryption(t *testing.T) {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	var binary, armored bytes.Buffer
	encoder := armor.NewWriter(&armored)
	w, err := age.Encrypt(io.MultiWriter(&binary, encoder), key.Recipient())
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, encoder.Close())
	for _, file := range [][]byte{binary.Bytes(), armored.Bytes()} {
		for at := 0; at < len(file); at += 13 {
			broken := io.MultiReader(bytes.NewReader(file[:at]), iotest.ErrReader(io.ErrUnexpectedEOF))
			_, err := snapfile.Read(Identities{key}.Decrypt(snapfile.Input(broken)), nil, nil)
			require.EqualError(t, err, "reading failed: unexpected EOF", "%d of %d bytes", at, len(file))
		}
	}
}
