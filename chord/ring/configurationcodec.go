package ring

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
)

// MaxEncodedConfiguration limits the size of an encoded configuration. Every valid configuration is
// smaller, even a joint one with MaxMembers on both sides.
const MaxEncodedConfiguration = 2 << 20

// The first byte of an encoded configuration is the ring's level, so that a build that does not support
// that level stops reading there.

// canonicalJSON is the form that every release writes, and the only one that it reads.
var canonicalJSON = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false), jsontext.AllowInvalidUTF8(false))

// Encode returns the form in which c is stored and sent: the level as one byte, followed by JSON. Equal
// configurations have equal encodings. Encode does not validate c.
func (c *Configuration) Encode() []byte {
	level := []byte{byte(c.Level)}
	text, err := jsonv2.Marshal(c, canonicalJSON)
	if err != nil {
		// Only invalid UTF-8 fails. Replacing it would turn an invalid configuration into another, valid one.
		return level
	}
	return append(level, text...)
}

// DecodeConfiguration accepts only the exact output of Encode for a valid configuration. It rejects input
// that exceeds MaxEncodedConfiguration, has an unsupported level, contains an unknown or duplicate field,
// is not in canonical form, or fails Validate.
func DecodeConfiguration(b []byte) (*Configuration, error) {
	switch {
	case len(b) == 0:
		return nil, fmt.Errorf("decode configuration: empty input")
	case len(b) > MaxEncodedConfiguration:
		return nil, fmt.Errorf("decode configuration: %d bytes exceed the limit of %d", len(b), MaxEncodedConfiguration)
	case b[0] < 1 || b[0] > Level:
		return nil, fmt.Errorf("decode configuration: level %d; this build supports levels up to %d; run %s", b[0], Level, VersionsFor(int(b[0])))
	}
	d := json.NewDecoder(bytes.NewReader(b[1:]))
	d.DisallowUnknownFields()
	c := new(Configuration)
	if err := d.Decode(c); err != nil {
		return nil, fmt.Errorf("decode configuration: %w", err)
	}
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("decode configuration: %w", err)
	}
	if !bytes.Equal(c.Encode(), b) {
		return nil, fmt.Errorf("decode configuration: epoch %d of ring %s is not in canonical form", c.Epoch, c.RingID)
	}
	return c, nil
}
