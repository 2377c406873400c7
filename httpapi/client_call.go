package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

const (
	// maxResponse is the size limit of a response in bytes. It must hold a complete listing with values.
	maxResponse = 1 << 30
	// maxErrorText is how much an error quotes of a response that did not come from an agent.
	maxErrorText = 256
	// expectSize is the body size above which the client sends "Expect: 100-continue", so that a rejected
	// value is not transferred.
	expectSize = 64 << 10
)

var errResponseTooLarge = errors.New("the response exceeds the client's limit of 1 GiB; list with a limit")

// A call describes one request of the client.
type call struct {
	method string
	path   string
	query  url.Values
	body   []byte
	// contentType is the body's content type. The default is application/octet-stream.
	contentType string
	// key is the key that errors refer to.
	key string
	// secretName is the end of the path if errors must not repeat it, because it may be a secret given by
	// mistake.
	secretName string
	// keyInPath is set if the path ends with the key.
	keyInPath bool
	// queued is set if the call passes admission control although it has no key in its path.
	queued bool
	// allowNotFound is set if a 404 with Consul's headers means that the key does not exist.
	allowNotFound bool
	// readOnly is set if the call changes nothing, although its method could.
	readOnly bool
	// idempotent is set if repeating the call has no further effect.
	idempotent bool
	// noRetry is set if a repetition would learn only that the call was already made, and not its result.
	noRetry bool
	// longRunning is set if the call may take long. Such calls use a separate connection pool.
	longRunning bool
	// wait is how long the call asks the agent to wait. It extends the timeout of a call without a deadline.
	wait time.Duration
	// stream is a body that is read while it is sent.
	stream io.Reader
	// advice tells the user how to resolve an unknown outcome. The default is to read the key.
	advice string
}

func (c call) writes() bool { return !c.readOnly && !wire.IsRead(c.method) }

// redact removes the call's secretName from the text of an error.
func (c call) redact(text string) string {
	if c.secretName == "" {
		return text
	}
	return strings.ReplaceAll(text, c.secretName, "...")
}

// unknownOutcome returns the error for a call that may or may not have taken effect.
func (c call) unknownOutcome(spec string, cause error) *backend.Error {
	return backend.Errorf(backend.UnknownOutcome, c.key, "%s; %s: %w", spec, cmp.Or(c.advice, "read the key to check the outcome"), cause)
}

// keyCall returns a call whose path ends with key.
func keyCall(method, prefix, key string) call {
	return call{method: method, path: prefix + key, key: key, keyInPath: true}
}

// reply is the response to a call. When do returns it, the status is 200, or 404 for a missing key.
type reply struct {
	status int
	header http.Header
	body   []byte
}

// do performs a call and returns errors as *backend.Error.
func (c *Client) do(ctx context.Context, spec call) (*reply, error) {
	if !c.begin() {
		return nil, c.closedError(spec.key)
	}
	defer c.calls.Done()
	if err := backend.CheckContext(ctx, spec.key); err != nil {
		return nil, err
	}
	if spec.queued || spec.keyInPath && !spec.longRunning {
		// Queue here: a call that waited for a connection instead would be sent with no time left.
		pass, err := c.gate.Enter(ctx, spec.key)
		if err != nil {
			return nil, err
		}
		defer pass.Leave()
	}
	for {
		start := time.Now()
		timeout := DefaultMaxTimeout + spec.wait
		deadline, bounded := ctx.Deadline()
		if bounded {
			left := time.Until(deadline)
			timeout = left - wire.AnswerTime(left)
		}
		if err := ctx.Err(); err != nil || timeout <= 0 {
			if err == nil {
				err = context.DeadlineExceeded
			}
			return nil, backend.WithContextError(ctx, backend.Errorf(backend.NoQuorum, spec.key, "the call timed out before it was sent, and changed nothing: %w", err))
		}
		got, err := c.roundTrip(ctx, spec, timeout)
		if err != nil {
			return nil, err
		}
		if got.status == http.StatusOK || spec.allowNotFound && got.isMissing() {
			return got, nil
		}
		failed := c.responseError(spec, got)
		if failed.Code == backend.TooLarge {
			c.forgetLimits()
		}
		// The agent gives up after its own maximum timeout, which may be shorter than the caller's.
		// NoQuorum means that nothing happened, so the call can simply be repeated.
		granted, bad := time.ParseDuration(got.header.Get(wire.HeaderTimeout))
		retryable := failed.Code == backend.NoQuorum || spec.idempotent && failed.Code == backend.UnknownOutcome
		timedOut := bad == nil && time.Since(start) >= granted
		if timedOut && bounded && granted >= timeout && retryable {
			failed.Cause = context.DeadlineExceeded // The agent was given a slightly earlier deadline.
		}
		if spec.noRetry || !retryable || !timedOut || bounded && granted >= timeout {
			return nil, backend.WithContextError(ctx, failed)
		}
	}
}

// sitOutDeadline waits for the deadline of ctx if the agent has ended an idle wait, which began at start, because of that
// deadline. It reports whether it did. The caller would otherwise call again, with too little time for an answer.
func sitOutDeadline(ctx context.Context, start time.Time) bool {
	deadline, bounded := ctx.Deadline()
	if !bounded || time.Until(deadline) > 2*wire.AnswerTime(deadline.Sub(start)) { // The agent sets time aside too.
		return false
	}
	<-ctx.Done()
	return true
}

// roundTrip sends one request and reads the complete response.
func (c *Client) roundTrip(ctx context.Context, spec call, timeout time.Duration) (*reply, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	resp, err := c.request(ctx, spec, timeout)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, c.maxResponse+1))
	if err == nil && int64(len(data)) > c.maxResponse {
		err = errResponseTooLarge
	}
	if err != nil {
		return nil, c.transportError(ctx, spec, true, err)
	}
	return &reply{status: resp.StatusCode, header: resp.Header, body: data}, nil
}

// request sends one request and returns the response. ctx also bounds the reading of its body. A positive
// timeout is passed to the agent.
func (c *Client) request(ctx context.Context, spec call, timeout time.Duration) (*http.Response, error) {
	// The transport retries a request only if it is a read or nothing of it was written, and it gets a
	// connection for each attempt. A transport that does not report these events may have sent everything.
	var sent atomic.Bool
	sent.Store(true)
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { sent.Store(false) },
		GotConn: func(conn httptrace.GotConnInfo) {
			sent.Store(true)
			if !conn.Reused {
				c.forgetLimits() // The connection may lead to another agent.
			}
		},
	})
	target := *c.base
	if target.Scheme == unixScheme {
		target = url.URL{Scheme: "http", Host: "localhost"}
	}
	target.Path, target.RawQuery = spec.path, spec.query.Encode()
	body := spec.stream
	if spec.body != nil {
		// The transport may read the body after it has returned an error, and
		// the caller may reuse the slice then.
		body = bytes.NewReader(bytes.Clone(spec.body))
	}
	req, err := http.NewRequestWithContext(traced, spec.method, target.String(), body)
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, spec.key, "build the request: %w", err)
	}
	if timeout > 0 {
		req.Header.Set(wire.HeaderTimeout, timeout.String())
	}
	if c.secret != "" {
		req.Header.Set(wire.HeaderToken, c.secret)
	}
	if spec.keyInPath && spec.key != "" {
		req.Header.Set(wire.HeaderKey, url.QueryEscape(spec.key))
	}
	if body != nil {
		req.Header.Set("Content-Type", cmp.Or(spec.contentType, "application/octet-stream"))
	}
	if len(spec.body) > expectSize || spec.stream != nil {
		req.Header.Set("Expect", "100-continue")
	}
	client := c.http
	if spec.longRunning {
		client = c.longRunning
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, c.transportError(ctx, spec, sent.Load(), err)
	}
	c.noteHidden(resp.Header)
	return resp, nil
}

// transportError classifies a call that got no complete response. sent reports whether the agent may have
// received the request.
func (c *Client) transportError(ctx context.Context, spec call, sent bool, err error) *backend.Error {
	if c.ctx.Err() != nil && sent && spec.writes() {
		return spec.unknownOutcome("the client was closed before the agent at "+c.base.Host+" answered", context.Canceled)
	}
	if c.ctx.Err() != nil {
		return c.closedError(spec.key)
	}
	if target, ok := errors.AsType[*url.Error](err); ok {
		err = target.Err // Our message already names the address.
	}
	ctxErr := ctx.Err()
	if ctxErr == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) {
		ctxErr = err
	}
	switch {
	case sent && spec.writes() && ctxErr != nil:
		return spec.unknownOutcome("the call timed out or was canceled before the agent at "+c.base.Host+" answered", ctxErr)
	case sent && spec.writes():
		return spec.unknownOutcome("the connection to the agent at "+c.base.Host+" broke before it answered", c.explainDrop(err))
	case errors.Is(ctxErr, context.Canceled):
		return backend.Errorf(backend.Canceled, spec.key, "the call was canceled before the agent at %s answered: %w", c.base.Host, ctxErr)
	case ctxErr != nil:
		return backend.Errorf(backend.NoQuorum, spec.key, "the call timed out before the agent at %s answered: %w", c.base.Host, ctxErr)
	case errors.Is(err, errResponseTooLarge):
		return backend.Errorf(backend.TooLarge, spec.key, "%w", err)
	case sent:
		return backend.Errorf(backend.NotReady, spec.key, "the connection to the agent at %s broke before it answered: %w", c.base.Host, c.explainDrop(err))
	}
	if own := (*backend.Error)(nil); errors.As(err, &own) { // from a callback in ClientConfig.TLS
		return own
	}
	if hint := tlsHint(err); hint != "" {
		return backend.Errorf(backend.Invalid, spec.key, "%s: %s: %w", c.describeAddr(), hint, err)
	}
	return backend.Errorf(backend.NotReady, spec.key, "no agent answers at %s; %s: %w", c.describeAddr(), c.dialAdvice(err), err)
}

// tlsHint returns advice if err shows that the agent does not use TLS or has an unacceptable certificate.
// It returns "" for other errors.
func tlsHint(err error) string {
	switch {
	case strings.Contains(err.Error(), "server gave HTTP response to HTTPS client"):
		return "the agent speaks plain HTTP; write http://"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "the agent's certificate is signed by an untrusted CA; name its file with -ca-file or CHORD_CACERT"
	case errors.As(err, new(x509.HostnameError)):
		return "the agent's certificate is not valid for this address; use an address that it lists, or issue a certificate for this one"
	case errors.As(err, new(x509.CertificateInvalidError)):
		return "the agent's certificate, or that of its CA, is not valid; renew it, or correct this machine's clock"
	}
	return ""
}

func (c *Client) closedError(key string) *backend.Error {
	return backend.Errorf(backend.Closed, key, "the client was closed; open a new one")
}

// isMissing reports whether the agent said that the key does not exist. A 404 without Consul's header
// refers to the path, or comes from another server.
func (r *reply) isMissing() bool {
	return r.status == http.StatusNotFound && r.header.Get("X-Consul-Index") != ""
}

// responseError returns the error that a response carries.
func (c *Client) responseError(spec call, got *reply) *backend.Error {
	if e := wire.ReadError(got.header); e != nil {
		wire.ReadOpErrors(e, got.header, got.body)
		return e
	}
	text := strings.TrimSpace(string(got.body[:min(len(got.body), maxErrorText)]))
	if got.status == http.StatusBadRequest && strings.Contains(text, "HTTP request to an HTTPS server") {
		return backend.Errorf(backend.Invalid, spec.key, "%s: the agent speaks TLS; write https://, and see -ca-file", c.describeAddr())
	}
	code := backend.Internal
	switch got.status {
	case http.StatusBadRequest:
		code = backend.Invalid
	case http.StatusUnauthorized, http.StatusForbidden:
		code = backend.Unauthorized
	case http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		code = backend.TooLarge
	default:
		if got.status < http.StatusInternalServerError {
			break
		}
		// A proxy between the client and the agent failed, or the agent failed while it wrote its response.
		code = backend.NotReady
		if spec.writes() {
			code = backend.UnknownOutcome
		}
	}
	failed := backend.Errorf(code, spec.key, "%s answered %d to %s %s, which a chord-plugin agent of this version would not do; check "+addrSettings+": %s",
		c.describeAddr(), got.status, spec.method, spec.redact(spec.path), spec.redact(text))
	if got.status == http.StatusNotFound {
		failed.Cause = errors.ErrUnsupported
	}
	return failed
}

// decode reads a JSON body into v.
func (c *Client) decode(spec call, got *reply, v any) error {
	err := json.Unmarshal(got.body, v)
	if err == nil {
		return nil
	}
	code := backend.Internal
	if spec.writes() {
		code = backend.UnknownOutcome
	}
	return backend.Errorf(code, spec.key, "could not decode the response of %s to %s %s: %w", c.base.Host, spec.method, spec.redact(spec.path), err)
}
