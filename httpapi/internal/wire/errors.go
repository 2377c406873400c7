package wire

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// maxErrorHeader is the size limit of a message in a header, in bytes before encoding.
const maxErrorHeader = 4096

// maxErrorBody is the size limit of an error's body, which may repeat part of the request.
const maxErrorBody = 16 << 10

// StatusByCode maps error codes to HTTP statuses, as documented in package httpapi. Other codes map to 500.
var StatusByCode = map[backend.Code]int{
	backend.Invalid:        http.StatusBadRequest,
	backend.TooLarge:       http.StatusRequestEntityTooLarge,
	backend.Conflict:       http.StatusConflict,
	backend.NoQuorum:       http.StatusServiceUnavailable,
	backend.UnknownOutcome: http.StatusInternalServerError,
	backend.TxnConflict:    http.StatusConflict,
	backend.TxnReadOnly:    http.StatusBadRequest,
	backend.TxnDone:        http.StatusConflict,
	backend.Fenced:         http.StatusConflict,
	backend.SessionInvalid: http.StatusInternalServerError,
	backend.LockLost:       http.StatusConflict,
	backend.NotReady:       http.StatusServiceUnavailable,
	backend.Closed:         http.StatusServiceUnavailable,
	backend.Unauthorized:   http.StatusForbidden,
	backend.Internal:       http.StatusInternalServerError,
	backend.TooOld:         http.StatusGone,
	backend.Unsupported:    http.StatusNotImplemented,
}

// codes maps the names that appear in headers to error codes.
var codes = func() map[string]backend.Code {
	byName := make(map[string]backend.Code)
	for c := backend.Code(1); c.Known(); c++ {
		byName[c.String()] = c
	}
	return byName
}()

// statusError is an error whose HTTP status differs from the usual one for its code.
type statusError struct {
	status int
	err    *backend.Error
}

// WithStatus returns err with an HTTP status that overrides the usual one for its code.
func WithStatus(status int, err *backend.Error) error { return &statusError{status, err} }

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }

// ClassifyError ensures that err wraps a *backend.Error. Backends return those themselves, so any other
// error is either the context's or an internal fault. write reports whether the request may have changed
// something.
func ClassifyError(err error, key string, write bool) error {
	var e *backend.Error
	switch {
	case errors.As(err, &e):
		return err
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		if write {
			return backend.Errorf(backend.UnknownOutcome, key, "the request timed out or was canceled while the change was in progress: %w", err)
		}
		return backend.Errorf(backend.NoQuorum, key, "the request timed out or was canceled before enough owners answered: %w", err)
	}
	return backend.Errorf(backend.Internal, key, "%w", err)
}

// WriteError writes the response for err, which should wrap a *backend.Error.
func WriteError(w http.ResponseWriter, err error) {
	e := BackendError(err)
	status, ok := StatusByCode[e.Code]
	if !ok {
		status = http.StatusInternalServerError
	}
	if s, ok := errors.AsType[*statusError](err); ok {
		status = s.status
	}
	SetErrorHeaders(w.Header(), e)
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	if len(e.Ops) > 0 {
		writeOps(w, e.Ops, status)
		return
	}
	WriteText(w, status, Clip(ErrorText(e), maxErrorBody))
}

// BackendError returns the *backend.Error in err as a client should get it, or wraps err in an Internal one.
func BackendError(err error) *backend.Error {
	var e *backend.Error
	if !errors.As(err, &e) {
		e = backend.Errorf(backend.Internal, "", "%w", err)
	}
	return e.ForPeer()
}

// opErrors is the body of an error that concerns operations of a transaction.
type opErrors struct{ Ops []opError }

type opError struct {
	Op      int
	Code    backend.Code
	Key     string `json:",omitempty"`
	Message string
	Index   uint64 `json:",omitempty"`
}

func writeOps(w http.ResponseWriter, ops []backend.OpError, status int) {
	out := opErrors{Ops: make([]opError, len(ops))}
	for i, op := range ops {
		op.Key, op.Message = Clip(op.Key, MaxEchoedName), Clip(op.Message, maxErrorHeader)
		out.Ops[i] = opError(op)
	}
	body, _ := json.Marshal(out) // Numbers and strings always encode.
	w.Header().Set(HeaderErrorOps, strconv.Itoa(len(ops)))
	w.Header().Set("Content-Type", "application/json")
	WriteBody(w, status, body)
}

// ReadOpErrors adds to e the operation errors that writeOps wrote.
func ReadOpErrors(e *backend.Error, header http.Header, body []byte) {
	var in opErrors
	if header.Get(HeaderErrorOps) == "" || json.Unmarshal(body, &in) != nil {
		return
	}
	for _, op := range in.Ops {
		e.Ops = append(e.Ops, backend.OpError(op))
	}
}

// SetErrorHeaders encodes e in the headers of a response.
func SetErrorHeaders(header http.Header, e *backend.Error) {
	header.Set(HeaderErrorCode, e.Code.String())
	if e.Key != "" {
		header.Set(HeaderErrorKey, url.QueryEscape(Clip(e.Key, maxErrorHeader)))
	}
	message := e.Message
	if len(message) > maxErrorHeader {
		message = message[:maxErrorHeader] + "..."
	}
	header.Set(HeaderErrorMessage, url.QueryEscape(message))
	if e.Owners != 0 || e.Answered != 0 {
		header.Set(HeaderAnswered, strconv.Itoa(e.Answered))
		header.Set(HeaderOwners, strconv.Itoa(e.Owners))
	}
	if e.Index != 0 {
		header.Set(HeaderIndex, strconv.FormatUint(e.Index, 10))
	}
}

// ErrorText returns the body of an error, which people and Consul's clients read. An error that concerns no
// key is worded as in Consul, without the error code in front.
func ErrorText(e *backend.Error) string {
	text := e.Error()
	switch {
	case (e.Code == backend.Invalid || e.Code == backend.SessionInvalid) && e.Key == "" && e.Message != "":
		text = e.Message
	case e.Code == backend.Unauthorized && isConsulRefusal(e.Message):
		text = e.Message
	case e.Code == backend.SessionInvalid:
		text = "invalid session" + strings.TrimPrefix(text, e.Code.String())
	case e.Code == backend.TooLarge && strings.Contains(e.Message, phrase.ValueTooLarge) && !strings.Contains(e.Message, phrase.ValueExceeds):
		text += "; " + phrase.ValueExceeds + " the limit, it is too large"
	}
	return text
}

// isConsulRefusal reports whether a message begins as Consul's refusals do.
func isConsulRefusal(message string) bool {
	return strings.HasPrefix(message, phrase.PermissionDenied) || strings.HasPrefix(message, phrase.ACLNotFound) ||
		strings.HasPrefix(message, phrase.ACLsDisabled)
}

// ReadError rebuilds the error that SetErrorHeaders wrote. It returns nil if there is none.
func ReadError(header http.Header) *backend.Error {
	name := header.Get(HeaderErrorCode)
	if name == "" {
		return nil
	}
	e := &backend.Error{Code: codes[name]}
	if e.Code == 0 {
		// A newer server may know codes that this client does not.
		e.Code = backend.Internal
		if digits, ok := strings.CutPrefix(name, "code "); ok {
			if n, err := strconv.ParseUint(digits, 10, 32); err == nil {
				e.Code = backend.Code(n)
			}
		}
	}
	e.Key = unescape(header.Get(HeaderErrorKey))
	e.Message = unescape(header.Get(HeaderErrorMessage))
	e.Answered, _ = strconv.Atoi(header.Get(HeaderAnswered))
	e.Owners, _ = strconv.Atoi(header.Get(HeaderOwners))
	e.Index, _ = strconv.ParseUint(header.Get(HeaderIndex), 10, 64)
	return e
}

// unescape reverses url.QueryEscape. It returns malformed input unchanged.
func unescape(s string) string {
	if t, err := url.QueryUnescape(s); err == nil {
		return t
	}
	return s
}

// MaxEchoedName is the size limit, in bytes, of a name that an error or the audit log repeats. The largest
// valid key fits.
const MaxEchoedName = 2048

// Clip truncates text to about limit bytes, and marks the truncation.
func Clip(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "..."
}

// Invalidf returns an Invalid error that concerns no key.
func Invalidf(format string, args ...any) error {
	return backend.Errorf(backend.Invalid, "", format, args...)
}

// WriteText is like http.Error but sets Content-Length, so that the response is complete once it is
// flushed.
func WriteText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	WriteBody(w, status, []byte(text+"\n"))
}

// WriteBody writes a complete body. It ignores a write error, which means that the client is gone or too
// slow; net/http then closes the connection.
func WriteBody(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}
