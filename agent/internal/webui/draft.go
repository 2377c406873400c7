package webui

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A draft is the content of a form that saves a key. Its value and the version on which that is based always travel
// together, through any number of pages.
type draft struct {
	Key                      string
	Version, Flags, Lifetime string // as typed

	source source
	value  []byte
}

// A source says where the value of a draft comes from.
type source string

const (
	fromText source = "text"
	fromFile source = "file"
	// fromKey keeps the value that the key has at the draft's version.
	fromKey source = "key"
)

// draftOf returns the draft with which an editor opens. e is nil for a new key.
func draftOf(key string, e *backend.Entry) *draft {
	d := &draft{Key: key, Version: "0", source: fromText}
	if e == nil {
		return d
	}
	d.Version, d.Flags, d.value = fmt.Sprint(e.ModifyIndex), fmt.Sprint(e.Flags), e.Value
	if e.ExpiresAfter > 0 {
		d.Lifetime = e.ExpiresAfter.String()
	}
	return d
}

// readDraft reads the submitted form.
func (v *request) readDraft() (d *draft, err error) {
	field := v.r.PostFormValue
	d = &draft{Key: cmp.Or(v.q.Get("key"), field("key")), Version: field("cas"), Flags: field("flags"), Lifetime: field("lifetime")}
	file, _, noFile := v.r.FormFile("file")
	switch d.source = source(field("source")); {
	case noFile == nil:
		defer file.Close() // read-only
		d.source = fromFile
		d.value, err = io.ReadAll(file)
	case d.source == fromKey:
	case v.r.PostForm.Has("bytes"):
		d.value, err = base64.RawURLEncoding.DecodeString(field("bytes"))
	case v.r.PostForm.Has("value"):
		// Browsers submit line endings as CRLF, but editable values contain only LF.
		d.source, d.value = fromText, []byte(strings.ReplaceAll(field("value"), "\r\n", "\n"))
	default:
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "The form has no complete value, so nothing was changed. Open the key again.")
	}
	return d, nil
}

// options parses the draft's fields. If they are invalid, problem is a message for the user.
func (d *draft) options() (opts backend.PutOptions, problem string) {
	if d.Key == "" {
		return opts, "Enter a name for the key."
	}
	cas, err := strconv.ParseUint(d.Version, 10, 64)
	if err != nil {
		return opts, "The form is missing the key's version. Open the key again."
	}
	opts.If = backend.IfIndex(cas)
	if flags := strings.TrimSpace(d.Flags); flags != "" {
		if opts.Flags, err = strconv.ParseUint(flags, 10, 64); err != nil {
			return opts, "Flags must be a non-negative integer."
		}
	}
	if lifetime := strings.TrimSpace(d.Lifetime); lifetime != "" {
		if opts.ExpiresAfter, err = time.ParseDuration(lifetime); err != nil || opts.ExpiresAfter <= 0 {
			return opts, "The TTL must be a duration such as 30s, 10m or 24h. Leave it empty for no expiry."
		}
	}
	return opts, ""
}

// IsText reports whether the value belongs in a text editor, from which it would return unchanged.
func (d *draft) IsText() bool { return d.source == fromText && isText(d.value) }

// KeepsValue reports whether the draft changes only the flags or the TTL.
func (d *draft) KeepsValue() bool { return d.source == fromKey }

// Source returns the value of the form's field "source".
func (d *draft) Source() string { return string(d.source) }

// Text returns the value for a text editor.
func (d *draft) Text() string { return string(d.value) }

// Encoded returns the value for a hidden field, which browsers would otherwise rewrite.
func (d *draft) Encoded() string { return base64.RawURLEncoding.EncodeToString(d.value) }

// Size returns the value's size in bytes.
func (d *draft) Size() int { return len(d.value) }
