package textfile

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

func TestSavedForms(t *testing.T) {
	for _, text := range []string{"", "a", "a = 1\n\nb = 2", "größe €😀 日本\n", "\ufffd is a character", strings.Repeat("größe = 1\n", 2000)} {
		forms := savedtext.Forms(text)
		forms["old Mac"] = strings.ReplaceAll(text, "\n", "\r")
		for name, saved := range forms {
			got, err := Read(iotest.OneByteReader(strings.NewReader(saved)), 1<<20)
			require.NoError(t, err, name)
			require.Equal(t, text, string(got), name)
			require.Equal(t, text, string(Decode([]byte(saved))), name)
		}
	}
}

func TestInvalidUTF8(t *testing.T) {
	for _, saved := range []string{"gr\xf6\xdfe", "cut off in a character \xc3", "\x1f\x8b\x08"} {
		_, err := Read(strings.NewReader(saved), 100)
		require.ErrorIs(t, err, ErrNotUTF8)
		_, err = Read(strings.NewReader("\ufeff"+saved), 100)
		require.ErrorIs(t, err, ErrNotUTF8)
		require.Equal(t, saved, string(Decode([]byte(saved))))
	}
}

func TestReadFails(t *testing.T) {
	broken := errors.New("the disk is on fire")
	_, err := Read(io.MultiReader(strings.NewReader("text"), iotest.ErrReader(broken)), 100)
	require.ErrorIs(t, err, broken)
}

func TestReadIsBounded(t *testing.T) {
	for name, saved := range savedtext.Forms("abc") {
		_, err := Read(strings.NewReader(saved), 3)
		require.NoError(t, err, name)
		_, err = Read(strings.NewReader(saved), 2)
		require.ErrorIs(t, err, ErrTooLong, name)
	}
}
