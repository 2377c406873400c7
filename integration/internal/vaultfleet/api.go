package vaultfleet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// maxResponseSize limits how much of a response body is read.
const maxResponseSize = 16 << 20

// defaultClient behaves like curl: it opens a connection for each request and does not follow redirects.
var defaultClient = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// An Answer is a server's HTTP response.
type Answer struct {
	// Status is the HTTP status code. Location is the target of a redirect.
	Status   int
	Location string
	// Text is the body. Fields is the body decoded as a JSON object, or nil if it is not one.
	Text   string
	Fields map[string]any
}

// OK reports whether the request succeeded.
func (a *Answer) OK() bool { return a.Status >= 200 && a.Status < 300 }

// Get returns the JSON value at a path of keys, or nil if there is none.
func (a *Answer) Get(path ...string) any {
	var at any = a.Fields
	for _, key := range path {
		object, ok := at.(map[string]any)
		if !ok {
			return nil
		}
		at = object[key]
	}
	return at
}

// String returns the string at a path of keys, or "" if the value is not a string.
func (a *Answer) String(path ...string) string {
	s, _ := a.Get(path...).(string)
	return s
}

// Number returns the number at a path of keys, or 0 if the value is not a number.
func (a *Answer) Number(path ...string) float64 {
	n, _ := a.Get(path...).(float64)
	return n
}

// Ask sends a request to this server. The method may be one of Vault's own, such as LIST. The path is
// relative to /v1/, and body may be nil. Ask fails only if there is no response, in which case the outcome
// is indeterminate.
func (s *Server) Ask(ctx context.Context, token, method, path string, body any) (*Answer, error) {
	return s.request(ctx, token, method, path, body, false)
}

// AskAlone is like Ask but disables request forwarding, so a standby responds with a redirect.
func (s *Server) AskAlone(ctx context.Context, token, method, path string, body any) (*Answer, error) {
	return s.request(ctx, token, method, path, body, true)
}

func (s *Server) request(ctx context.Context, token, method, path string, body any, alone bool) (*Answer, error) {
	var content io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		content = bytes.NewReader(b)
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.Addr+"/v1/"+path, content)
	if err != nil {
		return nil, err
	}
	if token != "" {
		r.Header.Set("X-Vault-Token", token)
	}
	if alone {
		r.Header.Set("X-Vault-No-Request-Forwarding", "true")
	}
	answer, err := cmp.Or(s.client, defaultClient).Do(r)
	if err != nil {
		return nil, fmt.Errorf("request to server %q: %w", s.Name, err)
	}
	defer func() { _ = answer.Body.Close() }() // the body has been read
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxResponseSize))
	if err != nil {
		return nil, fmt.Errorf("read the response of server %q: %w", s.Name, err)
	}
	a := &Answer{Status: answer.StatusCode, Location: answer.Header.Get("Location"), Text: strings.TrimSpace(string(text))}
	if json.Unmarshal(text, &a.Fields) != nil {
		a.Fields = nil
	}
	return a, nil
}

// Must is like Ask but also fails if the status does not indicate success.
func (s *Server) Must(ctx context.Context, token, method, path string, body any) (*Answer, error) {
	a, err := s.Ask(ctx, token, method, path, body)
	if err == nil && !a.OK() {
		err = fmt.Errorf("%s %s at server %q: status %d: %s", method, path, s.Name, a.Status, a.Text)
	}
	return a, err
}
