// Package strictjson detects invalid Unicode that encoding/json silently accepts, and strings that it would
// escape. It also makes that package's errors plainer.
package strictjson

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Check returns an error if a JSON text contains anything that encoding/json silently decodes as U+FFFD:
// invalid UTF-8 or unpaired surrogates (RFC 8259, section 8.2). The text must already have been decoded
// successfully.
func Check(text []byte) error {
	if !utf8.Valid(text) {
		return errors.New("invalid UTF-8")
	}
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 {
			return nil
		}
		text = text[i:]
		switch unit := escapedUnit(text); {
		case unit < 0: // a two-byte escape
			text = text[min(2, len(text)):]
		case !utf16.IsSurrogate(unit):
			text = text[6:]
		case utf16.DecodeRune(unit, escapedUnit(text[6:])) != utf8.RuneError:
			text = text[12:]
		default:
			return fmt.Errorf("%s is an unpaired surrogate", text[:6])
		}
	}
}

// escapedUnit returns the UTF-16 code unit of the \uXXXX escape at the start of text, or -1.
func escapedUnit(text []byte) rune {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return -1
	}
	unit, err := strconv.ParseUint(string(text[2:6]), 16, 16)
	if err != nil {
		return -1
	}
	return rune(unit)
}
