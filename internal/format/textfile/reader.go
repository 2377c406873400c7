// Package textfile reads text as editors and shells save it: in UTF-8, or in UTF-16 with a byte-order mark, as Windows
// PowerShell writes it. All text files that users supply are read through this package. Values are not text.
package textfile

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The errors of Read.
var (
	ErrTooLong = errors.New("the text is too long")
	ErrNotUTF8 = errors.New("it is not UTF-8 text; save it as UTF-8")
)

var lineEndings = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// NewReader returns a reader of r's text, without a byte-order mark. It leaves line endings and invalid UTF-8 to the
// parser, which can name the line.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Read returns a text of at most limit bytes, as valid UTF-8 with LF line endings.
func Read(r io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r), int64(limit)+1))
	switch {
	case err != nil:
		return nil, err
	case len(text) > limit:
		return nil, ErrTooLong
	case !utf8.Valid(text):
		return nil, ErrNotUTF8
	}
	return []byte(lineEndings.Replace(string(text))), nil
}

// Decode returns the text of a file with LF line endings. Unlike Read, it keeps invalid UTF-8, as in the comments of
// some CA bundles.
func Decode(content []byte) []byte {
	text, _ := io.ReadAll(NewReader(bytes.NewReader(content))) // Neither reader fails.
	return []byte(lineEndings.Replace(string(text)))
}
