package webui

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
)

// localTransport sends requests to the in-process API on behalf of the browser's request.
type localTransport struct {
	api    http.Handler
	origin *http.Request
}

// RoundTrip implements http.RoundTripper.
func (i localTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	in := r.Clone(r.Context())
	in.RemoteAddr, in.Host, in.TLS = i.origin.RemoteAddr, i.origin.Host, i.origin.TLS
	in.RequestURI = r.URL.RequestURI()
	if in.Body == nil {
		in.Body = http.NoBody
	}
	a := &responseRecorder{header: http.Header{}}
	i.api.ServeHTTP(a, in)
	status := cmp.Or(a.status, http.StatusOK)
	return &http.Response{
		Status: http.StatusText(status), StatusCode: status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: a.header, Body: io.NopCloser(&a.body), ContentLength: int64(a.body.Len()), Request: r,
	}, nil
}

// responseRecorder buffers the API's response.
type responseRecorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *responseRecorder) Header() http.Header { return a.header }

func (a *responseRecorder) WriteHeader(status int) { a.status = cmp.Or(a.status, status) }

func (a *responseRecorder) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	return a.body.Write(b)
}
