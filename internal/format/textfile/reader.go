// Package textfile normalizes text files as editors and shells save them. It strips a byte-order mark and
// converts CRLF and CR line endings to LF. Input that is not UTF-8 text is rejected with an error that
// names its format. All text files that users supply are read through this package.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// FormatError is the error for input that is not UTF-8 text.
type FormatError struct {
	// Kind classifies the input.
	Kind Kind
	// what describes the input, and advice says how to fix it.
	what, advice string
}

func (e *FormatError) Error() string { return "it is " + e.what + "; " + e.advice }

// Kind classifies input that is not UTF-8 text.
type Kind string

// The kinds. Gzip has its own because snapshots use it.
const (
	Encoded Kind = "text in another encoding"
	Gzip    Kind = "gzip"
	Binary  Kind = "not text"
)

const saveAsUTF8 = "save it as UTF-8"

var utf16 = FormatError{Encoded, "in UTF-16, as Windows PowerShell writes with >", "save it as UTF-8, or write it with > in cmd.exe, which also preserves non-ASCII characters"}

var der = FormatError{Binary, "a certificate or key in DER or PKCS #12", "convert it to PEM with openssl"}

// signatures lists the magic bytes of known formats. If one is a prefix of another, the longer comes first.
var signatures = []struct {
	head string
	is   FormatError
}{
	{"\xff\xfe\x00\x00", FormatError{Encoded, "in UTF-32", saveAsUTF8}},
	{"\x00\x00\xfe\xff", FormatError{Encoded, "in UTF-32", saveAsUTF8}},
	{"\xff\xfe", utf16},
	{"\xfe\xff", utf16},
	{"\x1f\x8b", FormatError{Gzip, "compressed with gzip", "unpack it first"}},
	{"PK\x03\x04", FormatError{Binary, "a ZIP file", "unpack it first"}},
	{"BZh", FormatError{Binary, "compressed with bzip2", "unpack it first"}},
	{"\xfd7zXZ\x00", FormatError{Binary, "compressed with xz", "unpack it first"}},
	{"\x28\xb5\x2f\xfd", FormatError{Binary, "compressed with zstd", "unpack it first"}},
	{"0\x82", der},
	{"0\x81", der},
	{"0w\x02\x01", der}, // a P-256 key
	{"0.\x02\x01", der}, // an Ed25519 key
}

// bom is the UTF-8 byte-order mark.
const bom = "\xef\xbb\xbf"

// sniffLen is the number of bytes examined to detect the format.
const sniffLen = 512

// detect returns the error for a file that starts with head, or nil if it looks like text.
func detect(head []byte) error {
	for i := range signatures {
		if bytes.HasPrefix(head, []byte(signatures[i].head)) {
			return &signatures[i].is
		}
	}
	zero := bytes.IndexByte(head, 0)
	switch {
	case zero < 0:
		return nil
	case len(head) >= 4 && (head[0] == 0) != (head[1] == 0) && (head[0] == 0) == (head[2] == 0) && (head[1] == 0) == (head[3] == 0): // UTF-16 without a byte-order mark
		return &utf16
	}
	return &FormatError{Binary, "not text", "provide UTF-8 text"}
}

type reader struct {
	from  *bufio.Reader
	begun bool
	// valid is the number of bytes in from's buffer that are known to be valid UTF-8.
	valid int
	// afterCR is set if the last byte was a carriage return, which was converted to a newline.
	afterCR bool
	line    int
	err     error
}

// NewReader returns a reader of r's text, without a byte-order mark and with LF line endings. Reading fails
// with a *FormatError if the input is not UTF-8 text.
func NewReader(r io.Reader) io.Reader { return newReader(r, 64<<10) }

func newReader(r io.Reader, buffer int) io.Reader {
	return &reader{from: bufio.NewReaderSize(r, buffer), line: 1}
}

func (r *reader) Read(p []byte) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	for n == 0 {
		if r.err == nil && r.valid == 0 {
			r.err = r.fill()
		}
		if r.valid == 0 {
			return 0, r.err
		}
		text, err := r.from.Peek(min(r.valid, len(p)))
		if err != nil { // not expected: fill has buffered these bytes
			return 0, err
		}
		n = r.normalize(p, text)
		r.valid -= len(text)
		if _, err := r.from.Discard(len(text)); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// fill buffers more input and validates it.
func (r *reader) fill() error {
	if !r.begun {
		r.begun = true
		head, err := r.from.Peek(sniffLen)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := detect(head); err != nil {
			return err
		}
		if bytes.HasPrefix(head, []byte(bom)) {
			if _, err := r.from.Discard(len(bom)); err != nil {
				return err
			}
		}
	}
	_, err := r.from.Peek(utf8.UTFMax) // or fewer at the end of the input
	text, _ := r.from.Peek(r.from.Buffered())
	r.valid = validPrefixLen(text)
	switch {
	case r.valid > 0:
		return nil
	case len(text) == 0 || err != nil && !errors.Is(err, io.EOF):
		return err
	}
	return &FormatError{Encoded, fmt.Sprintf("not UTF-8 (byte 0x%x in line %d)", text[0], r.line), saveAsUTF8}
}

// validPrefixLen returns the length of the longest prefix of text that is valid UTF-8.
func validPrefixLen(text []byte) int {
	if utf8.Valid(text) {
		return len(text)
	}
	for i := 0; i < len(text); {
		size := 1
		if text[i] >= utf8.RuneSelf {
			if _, size = utf8.DecodeRune(text[i:]); size == 1 {
				return i
			}
		}
		i += size
	}
	return len(text)
}

// normalize copies text to p, converting line endings to LF, and returns the number of bytes written.
func (r *reader) normalize(p, text []byte) (n int) {
	if !r.afterCR && bytes.IndexByte(text, '\r') < 0 {
		r.line += bytes.Count(text, []byte("\n"))
		return copy(p, text)
	}
	for _, b := range text {
		second := b == '\n' && r.afterCR
		if r.afterCR = b == '\r'; second {
			continue
		}
		if r.afterCR {
			b = '\n'
		}
		if b == '\n' {
			r.line++
		}
		p[n] = b
		n++
	}
	return n
}

// ErrTooLong means that the text exceeds the limit passed to Read.
var ErrTooLong = errors.New("the text is too long")

// Read reads a text of at most limit bytes.
func Read(r io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(newReader(r, 4<<10), int64(limit)+1))
	if err == nil && len(text) > limit {
		err = ErrTooLong
	}
	if err != nil {
		return nil, err
	}
	return text, nil
}
