// Package strictjson detects invalid Unicode that encoding/json silently accepts, and strings that it would
// escape. It also makes that package's errors plainer.
package strictjson

import (
	"encoding/json/jsontext"
	"errors"
)

// Check returns an error if a JSON text contains anything that encoding/json silently decodes as U+FFFD
// (RFC 8259, section 8.2). The whole text must already have been decoded successfully.
func Check(text []byte) error {
	if !jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true)) {
		return errors.New("a string has invalid UTF-8 or an unpaired surrogate")
	}
	return nil
}
