package s3

import (
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

var errNoObject = errors.New("no such object")

// fault is the cause of a failed request. It decides whether to retry, and whom the message blames.
type fault int

const (
	// refused is any refusal that has no name of its own.
	refused fault = iota
	denied
	wrongRegion
	wrongAddressing
	wrongClock
	unusableKey
	full
	noBucket
	noObject
	noUpload
	archived
	replaced
	untrusted
	proxyRefused

	// The remaining faults may pass by themselves.
	overloaded
	unreachable
	proxyUnreachable
	notS3
	noCredentials
)

func (f fault) transient() bool { return f >= overloaded }

// faultsByCode takes precedence over the status, which is 200 if the server fails after it has begun to answer.
var faultsByCode = map[string]fault{
	"SlowDown":           overloaded,
	"SlowDownRead":       overloaded,
	"SlowDownWrite":      overloaded,
	"InternalError":      overloaded,
	"ServiceUnavailable": overloaded,
	"RequestTimeout":     overloaded,
	"OperationAborted":   overloaded,
	// A part was damaged or cut short on its way.
	"BadDigest":                 unreachable,
	"IncompleteBody":            unreachable,
	"XAmzContentSHA256Mismatch": unreachable,

	"AccessDenied":          denied,
	"ExpiredToken":          denied,
	"InvalidToken":          denied,
	"TokenRefreshRequired":  denied,
	"InvalidAccessKeyId":    denied,
	"SignatureDoesNotMatch": denied,

	"AuthorizationHeaderMalformed":       wrongRegion,
	"IllegalLocationConstraintException": wrongRegion,
	"InvalidRegion":                      wrongRegion,
	"PermanentRedirect":                  wrongRegion,

	"PathStyleDomainForbidden":   wrongAddressing,
	"SecondLevelDomainForbidden": wrongAddressing,
	"VirtualHostDomainRequired":  wrongAddressing,

	"RequestTimeTooSkewed": wrongClock,
	"NoSuchBucket":         noBucket,
	"NoSuchKey":            noObject,
	"NoSuchUpload":         noUpload,
	"InvalidObjectState":   archived,
	"NotImplemented":       refused,
}

// classify returns the fault behind an error of the library.
func classify(err error) fault {
	if response := responseOf(err); response.Code != "" || response.StatusCode != 0 {
		return classifyResponse(response)
	}
	proxy, _ := errors.AsType[*proxyRefusal](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, errReplaced):
		return replaced
	case errors.As(err, new(*credentialsError)):
		return noCredentials
	case errors.Is(err, errInvalidProxy), proxy != nil && proxy.status < http.StatusInternalServerError:
		return proxyRefused
	case proxy != nil, op != nil && op.Op == "proxyconnect":
		return proxyUnreachable
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.Is(err, http.ErrSchemeMismatch):
		return untrusted
	case errors.As(err, new(*xml.SyntaxError)), errors.As(err, new(xml.UnmarshalError)):
		return notS3
	}
	return unreachable
}

func classifyResponse(r minio.ErrorResponse) fault {
	if known, ok := faultsByCode[r.Code]; ok {
		return known
	}
	switch status := r.StatusCode; {
	case status == http.StatusTooManyRequests, strings.Contains(r.Code, "Throttl"), r.Code == "RequestLimitExceeded":
		return overloaded
	case strings.HasPrefix(r.Code, "KMS."):
		return unusableKey
	case status == http.StatusInsufficientStorage, strings.Contains(r.Code, "Quota"):
		return full
	case status == http.StatusNotImplemented:
		return refused
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout, status == statusClientClosed:
		return overloaded
	case status == http.StatusProxyAuthRequired:
		return proxyRefused
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		return denied
	case status == http.StatusOK && strings.HasPrefix(r.Code, "200"): // the library found no document in the body
		return notS3
	}
	return refused
}

// statusClientClosed is how nginx and some gateways report a request that was cut short.
const statusClientClosed = 499

// explain adds the object, the server and a remedy to the library's error, which may be nil.
func (f *folder) explain(verb, name string, err error) error {
	if err == nil {
		return nil
	}
	what := fmt.Sprintf("%s %s at %s", verb, f.Path(name), f.client.EndpointURL().Host)
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("%s: %w", what, context.Canceled)
	}
	return fmt.Errorf("%s: %w", what, f.blame(verb, err))
}

func (f *folder) blame(verb string, err error) error {
	fault, response := classify(err), responseOf(err)
	if response.Code != "" {
		err = fmt.Errorf("%s (%s)", strings.TrimSuffix(excerpt(response.Error()), "."), excerpt(response.Code))
	}
	switch fault {
	case overloaded:
		return fmt.Errorf("the storage is unavailable: %w", err)
	case unreachable:
		if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("the storage did not answer in time: %w", err)
		}
		return fmt.Errorf("the connection to the storage failed: %w", err)
	case proxyRefused, proxyUnreachable:
		return fmt.Errorf("the proxy failed: %w; check HTTPS_PROXY, HTTP_PROXY and NO_PROXY", err)
	case untrusted:
		return fmt.Errorf("%w; check AWS_ENDPOINT_URL and AWS_CA_BUNDLE", err)
	case notS3:
		return fmt.Errorf("the response is incomplete, or does not come from an S3 server: %w; check AWS_ENDPOINT_URL", err)
	case noCredentials, replaced:
		return err
	case denied:
		if verb == "write" && response.Code == minio.AccessDenied {
			return fmt.Errorf("%w; check the credentials (%s), their permissions, "+
				"and whether the bucket's policy requires AWS_SERVER_SIDE_ENCRYPTION", err, f.keys.origin)
		}
		return fmt.Errorf("%w; check the credentials (%s) and their permissions", err, f.keys.origin)
	case wrongRegion:
		if response.Region != "" {
			return fmt.Errorf("%w; set AWS_REGION=%s", err, excerpt(response.Region))
		}
		return fmt.Errorf("%w; check AWS_REGION and AWS_ENDPOINT_URL", err)
	case wrongAddressing:
		return fmt.Errorf("%w; set AWS_S3_ADDRESSING_STYLE=virtual", err)
	case wrongClock:
		return fmt.Errorf("%w; correct the clock of this machine, or of the server", err)
	case unusableKey:
		return fmt.Errorf("%w; check the KMS key, which is AWS_SSE_KMS_KEY_ID or the bucket's default", err)
	case full:
		return fmt.Errorf("the storage is full: %w", err)
	case noBucket:
		return fmt.Errorf("the bucket %q does not exist; create it, or check the URL and AWS_ENDPOINT_URL", f.bucket)
	case noObject:
		return fmt.Errorf("%w; see chord-plugin snapshot list %s", errNoObject, shell.Operands(f.Path("")))
	case noUpload:
		return fmt.Errorf("%w; another client or a lifecycle rule has aborted the upload", err)
	case archived:
		return fmt.Errorf("%w; restore the object from its archive storage class first", err)
	}
	if response.XMLName.Local == "" && response.StatusCode != 0 {
		return fmt.Errorf("the response does not come from an S3 server: %w; check AWS_ENDPOINT_URL", err)
	}
	return fmt.Errorf("the server refused the request: %w", err)
}

// excerpt returns the beginning of another program's text, on one line.
func excerpt(text string) string {
	return fmt.Sprintf("%.400s", strings.Join(strings.Fields(text), " "))
}
