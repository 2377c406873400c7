package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/format/strictjson"
)

const (
	// maxJSONValues limits the number of values in a JSON request. Decoding allocates memory for each
	// value: hundreds of bytes for the three bytes of "{},".
	maxJSONValues = 4096
	// maxDrain is how much of a rejected body is read and discarded, so that a client that sends the whole
	// request before it reads still receives the error.
	maxDrain = 16 << 20
)

// readBody reads a body of at most limit bytes. If key is not empty, the body is that key's value. For a
// larger body, over is its size as far as it is known; otherwise over is 0.
//
// A client can withhold a body for a long time, so readBody checks the route's requirement again once the
// body has arrived.
func readBody(w http.ResponseWriter, r *http.Request, limit int64, key string) (body []byte, over int64, err error) {
	if r.ContentLength > limit {
		// With "Expect: 100-continue" the client has not sent the body yet, and a read would request it.
		if r.Header.Get("Expect") == "" {
			_, _ = io.CopyN(io.Discard, r.Body, maxDrain)
		}
		return nil, r.ContentLength, nil
	}
	body, err = receive(w, r, limit)
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		n, _ := io.CopyN(io.Discard, r.Body, maxDrain)
		return nil, limit + 1 + n, nil
	case backend.CodeOf(err) == backend.NotReady:
		skipBody(w, r)
		return nil, 0, err
	case errors.Is(err, os.ErrDeadlineExceeded): // The request may be valid, and the caller may repeat it.
		return nil, 0, backend.Errorf(backend.NotReady, key, "the request's body did not arrive in time, and nothing was changed; try again")
	case err != nil && key != "":
		return nil, 0, backend.Errorf(backend.Invalid, key, "could not read the whole value: %w", err)
	case err != nil:
		return nil, 0, backend.Errorf(backend.Invalid, "", "could not read the whole request: %w", err)
	}
	// From now on the connection is read only to detect that the client has gone, which can happen at any
	// time. After a failure the deadline stays in place, because net/http reads the rest of the body before
	// it responds.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	c := callerOf(r.Context())
	return body, 0, c.endpoint.requires(r.Context(), c)
}

// receive reads a body within the budget. Its buffer doubles whenever it is full, so a client is charged for at
// most twice what it has sent.
func receive(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	c := callerOf(r.Context())
	if c.received != nil {
		return c.received, nil
	}
	from := http.MaxBytesReader(w, r.Body, limit)
	body, err := io.ReadAll(io.LimitReader(from, freeBytes+1))
	if err != nil || len(body) <= freeBytes {
		c.received = body
		return body, err
	}
	if r.ContentLength > 0 {
		limit = r.ContentLength
	}
	ctx, cancel := context.WithDeadline(r.Context(), c.start.Add(c.h.cfg.RequestTimeout))
	defer cancel()
	defer func() { c.body.settle(int64(cap(body))) }()
	for err == nil {
		size := min(2*int64(len(body)), limit+1) // Only a read beyond the limit finds the end.
		if err := c.body.extend(ctx, size, limit+1); err != nil {
			return nil, err
		}
		body = append(make([]byte, 0, size), body...)
		for len(body) < cap(body) && err == nil {
			c.body.transfer(http.NewResponseController(w).SetReadDeadline, func() {
				body, err = readMore(from, body, stallBytes)
			})
		}
	}
	if err != io.EOF {
		return nil, err
	}
	c.received = body
	return body, nil
}

// readMore appends count bytes to b, or as many as its capacity allows. Unlike io.ReadFull, it tells the end of a
// body from a connection that broke.
func readMore(from io.Reader, b []byte, count int) (_ []byte, err error) {
	for end := min(len(b)+count, cap(b)); len(b) < end && err == nil; {
		var n int
		n, err = from.Read(b[len(b):end])
		b = b[:len(b)+n]
	}
	return b, err
}

// A jsonBody describes the JSON that a route accepts.
type jsonBody struct {
	// limit is the maximum size in bytes.
	limit int64
	// array requires an array instead of an object.
	array bool
	// lenient ignores unknown fields, as Consul does.
	lenient bool
	// optional allows an empty body.
	optional bool
	// opsDepth, if not 0, is the nesting depth of a transaction's operations: 1 for the elements of a
	// top-level array.
	opsDepth int
}

var errBodyTooLarge = errors.New("the request's JSON is too large")

// strictJSON describes the bodies of requests that are not part of Consul's API.
var strictJSON = jsonBody{limit: wire.MaxDocument}

// read reads the body of r into v.
func (f jsonBody) read(w http.ResponseWriter, r *http.Request, v any) error {
	text, over, err := readBody(w, r, f.limit, "")
	switch {
	case over > 0:
		return backend.Errorf(backend.TooLarge, "", "%w: the limit is %d bytes", errBodyTooLarge, f.limit)
	case err != nil:
		return err
	}
	text = bytes.TrimSpace(text)
	if f.optional && len(text) == 0 {
		return nil
	}
	if err := f.checkCount(text); err != nil {
		return err
	}
	if err := f.decode(text, v); err != nil {
		return backend.Errorf(backend.Invalid, "", "Invalid JSON in the request: %w", err)
	}
	return nil
}

// checkCount rejects JSON with too many values before anything is decoded. In a transaction only the
// operations count, because nothing inside an operation takes more memory than its text.
func (f jsonBody) checkCount(text []byte) error {
	values, depth, quoted := 1, 0, false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case quoted && b == '\\':
			i++
		case b == '"':
			quoted = !quoted
		case quoted:
		case b == '[' || b == '{':
			depth++
		case b == ']' || b == '}':
			depth--
		case b == ',' && (f.opsDepth == 0 || depth == f.opsDepth):
			values++
		}
	}
	switch {
	case f.opsDepth > 0 && values > backend.MaxTxnOps:
		return backend.Errorf(backend.TooLarge, "", "the transaction has too many operations: %d, and the limit is %d; split it", values, backend.MaxTxnOps)
	case values > maxJSONValues:
		return backend.Errorf(backend.TooLarge, "", "the request's JSON has too many values: %d, and the limit is %d", values, maxJSONValues)
	}
	return nil
}

func (f jsonBody) decode(text []byte, v any) error {
	kind, first := "object", byte('{')
	if f.array {
		kind, first = "array", '['
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if !f.lenient {
		d.DisallowUnknownFields()
	}
	err := strictjson.Cause(d.Decode(v))
	var wrong *json.UnmarshalTypeError
	switch {
	case errors.Is(err, io.EOF):
		return errors.New("the body is empty")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("unexpected end of input")
	case errors.As(err, &wrong) && wrong.Field != "":
		return fmt.Errorf("%.200q cannot be a JSON %s", wrong.Field, wrong.Value)
	case errors.As(err, &wrong), err == nil && text[0] != first: // null decodes into any type
		return errors.New("expected an " + kind)
	case err != nil:
		return errors.New(strings.TrimPrefix(err.Error(), "json: "))
	}
	if _, more := d.Token(); !errors.Is(more, io.EOF) {
		return errors.New("unexpected data after the " + kind)
	}
	return strictjson.Check(text) // The decoder has silently altered invalid text.
}
