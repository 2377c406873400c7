package kv

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

// maxIdleConns is the size of the connection pool for each member. It exceeds the number of clients.
const maxIdleConns = 256

// httpClient sends requests over HTTP/1.1, with as many connections as it needs.
type httpClient struct{ client http.Client }

func newHTTPClient() *httpClient {
	return &httpClient{http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: time.Minute, DisableCompression: true}}}
}

// call sends a request and decodes the JSON response into out. Status 404 sets missing, and any other
// status except 200 is an error.
func (w *httpClient) call(ctx context.Context, method, url string, body []byte, out any) (missing bool, err error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	resp, err := w.client.Do(req)
	if err != nil {
		return false, err
	}
	defer func() { _ = resp.Body.Close() }() // the body has been read, or has failed
	data, err := readBody(resp)
	switch {
	case err != nil:
		return false, fmt.Errorf("%s %s: %w", method, url, err)
	case resp.StatusCode == http.StatusNotFound:
		return true, nil
	case resp.StatusCode != http.StatusOK:
		return false, fmt.Errorf("%s %s: %s: %.200s", method, url, resp.Status, data)
	}
	if err := json.Unmarshal(data, out); err != nil {
		return false, fmt.Errorf("%s %s: %w", method, url, err)
	}
	return false, nil
}

// readBody reads a whole response body, with one allocation if its length is known.
func readBody(resp *http.Response) ([]byte, error) {
	if resp.ContentLength < 0 {
		return io.ReadAll(resp.Body)
	}
	data := make([]byte, resp.ContentLength)
	_, err := io.ReadFull(resp.Body, data)
	return data, err
}

// Close implements Store.
func (w *httpClient) Close() error {
	w.client.CloseIdleConnections()
	return nil
}
