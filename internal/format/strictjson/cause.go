package strictjson

import (
	"encoding/base64"
	"errors"
)

// Cause returns the part of a decoder's error that a user can act on. encoding/json reports invalid base64 as a
// mismatch of types, although the JSON has the right one.
func Cause(err error) error {
	if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok {
		return corrupt
	}
	return err
}
