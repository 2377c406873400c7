package plugin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

const (
	// maxErrorMessage and maxErrorKey bound the error detail on the wire, and maxStatusText bounds the
	// status text that tools display, in bytes. All three are sent in a gRPC trailer, which some
	// implementations limit to 16 KiB.
	maxErrorMessage = 4 << 10
	maxErrorKey     = 4 << 10
	maxStatusText   = 512
)

// statusCodes maps each backend code to the gRPC code that tools display. Several backend codes share a
// gRPC code, so the error detail is authoritative.
var statusCodes = map[backend.Code]codes.Code{
	backend.Invalid:        codes.InvalidArgument,
	backend.TooLarge:       codes.OutOfRange,
	backend.Conflict:       codes.FailedPrecondition,
	backend.NoQuorum:       codes.DeadlineExceeded,
	backend.UnknownOutcome: codes.Unknown,
	backend.TxnConflict:    codes.Aborted,
	backend.TxnReadOnly:    codes.FailedPrecondition,
	backend.TxnDone:        codes.FailedPrecondition,
	backend.Fenced:         codes.FailedPrecondition,
	backend.SessionInvalid: codes.NotFound,
	backend.LockLost:       codes.Aborted,
	backend.NotReady:       codes.Unavailable,
	backend.Closed:         codes.Unavailable,
	backend.Unauthorized:   codes.PermissionDenied,
	backend.Internal:       codes.Internal,
	backend.TooOld:         codes.OutOfRange,
	backend.Unsupported:    codes.Unimplemented,
}

// effect says whether a call that ends without an answer may have changed anything.
type effect bool

const (
	reads  effect = false
	writes effect = true
)

// timeoutCode returns the code for a call whose context ended before the answer arrived.
func (e effect) timeoutCode() backend.Code {
	if e == writes {
		return backend.UnknownOutcome
	}
	return backend.NoQuorum
}

// withCode returns err as the *backend.Error to send to the host, assigning a code if it has none.
func withCode(err error, what effect) *backend.Error {
	var e *backend.Error
	if !errors.As(err, &e) {
		code := backend.Internal
		if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
			code = what.timeoutCode()
		}
		e = backend.Errorf(code, "", "%w", err)
	}
	return e.ForPeer()
}

// encodeError converts a backend error to a gRPC status that carries it as a detail.
func encodeError(err error, what effect) error {
	e := withCode(err, what)
	st := status.New(codes.Internal, truncateUTF8(e.Error(), maxStatusText))
	if c, ok := statusCodes[e.Code]; ok {
		st = status.New(c, truncateUTF8(e.Error(), maxStatusText))
	}
	detailed, derr := st.WithDetails(errorToProto(e))
	if derr != nil {
		return status.Errorf(codes.Internal, "plugin: encode error %q: %v", st.Message(), derr)
	}
	return detailed.Err()
}

func errorToProto(e *backend.Error) *proto.Error {
	return &proto.Error{
		Code:     uint32(e.Code),
		Key:      truncateKey(e.Key),
		Message:  truncateUTF8(e.Message, maxErrorMessage),
		Answered: clampUint32(e.Answered),
		Owners:   clampUint32(e.Owners),
		Index:    e.Index,
	}
}

// truncateKey limits the length of a key in an error.
func truncateKey(key string) []byte { return []byte(key[:min(len(key), maxErrorKey)]) }

// truncateUTF8 returns s as valid UTF-8 of at most n bytes. Protobuf strings must be valid UTF-8.
func truncateUTF8(s string, n int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}

func clampUint32(n int) uint32 {
	return uint32(min(max(n, 0), 1<<31-1))
}

// decodeError returns the backend error in the status of a failed call, or nil if the status came from gRPC
// rather than the plugin.
func decodeError(st *status.Status) *backend.Error {
	for _, d := range st.Details() {
		if p, ok := d.(*proto.Error); ok {
			return errorFromProto(p)
		}
	}
	return nil
}

func errorFromProto(p *proto.Error) *backend.Error {
	code, message := decodeCode(p.GetCode(), p.GetMessage())
	return &backend.Error{
		Code:     code,
		Key:      string(p.GetKey()),
		Message:  message,
		Answered: int(p.GetAnswered()),
		Owners:   int(p.GetOwners()),
		Index:    p.GetIndex(),
	}
}

// decodeCode returns the code and message of an error. An unknown code from a newer plugin becomes
// Internal, and the message says so.
func decodeCode(number uint32, message string) (backend.Code, string) {
	if code := backend.Code(number); code.Known() {
		return code, message
	}
	return backend.Internal, strings.TrimSuffix(fmt.Sprintf("the plugin answered with code %d, which this host does not know: %s", number, message), ": ")
}
