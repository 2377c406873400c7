package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// server is an S3 server with one bucket. Its connections are pipes, so that it runs in virtual time, and no
// name or address that a client dials leaves the process.
type server struct {
	t     *testing.T
	conns chan net.Conn

	mu sync.Mutex
	// intercept, if set, sees each request first, and returns true if it has answered.
	intercept func(x *exchange) bool
	// dialError, if set, fails every connection.
	dialError error
	addresses []net.Addr
	dialed    []string
	requests  []*exchange
	objects   map[string][]byte
	uploads   map[string]map[int][]byte
}

// exchange is a request and its answer.
type exchange struct {
	http.ResponseWriter
	*http.Request
	s *server
	// op names the operation.
	op, key string
	body    []byte
}

// withServer runs a test in virtual time, with an environment that has only an endpoint, a region and keys.
func withServer(t *testing.T, test func(t *testing.T, s *server)) {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasSuffix(strings.ToUpper(name), "_PROXY") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("SSL_CERT_FILE", "") // each client would parse it
	setenv(t, "AWS_EC2_METADATA_DISABLED=true AWS_ENDPOINT_URL=http://store.test AWS_REGION=us-east-1")
	setenv(t, "AWS_ACCESS_KEY_ID=environment AWS_SECRET_ACCESS_KEY=secret")
	synctest.Test(t, func(t *testing.T) {
		s := &server{t: t, conns: make(chan net.Conn)}
		s.objects, s.uploads = map[string][]byte{}, map[string]map[int][]byte{}
		web := &http.Server{Handler: s}
		go web.Serve(s)
		defer web.Close()
		defer synctest.Wait() // for a connection that was dialed in reserve
		test(t, s)
	})
}

// setenv sets variables that are given as NAME=VALUE, separated by spaces.
func setenv(t *testing.T, variables string) {
	for entry := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv(name, value)
	}
}

// writeHome writes a file below the home directory, and returns its path.
func writeHome(t *testing.T, name, text string) string {
	path := filepath.Join(os.Getenv("HOME"), name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o700))
	return path
}

func (s *server) Addr() net.Addr { return &net.TCPAddr{} }

func (s *server) Close() error {
	close(s.conns)
	return nil
}

func (s *server) Accept() (net.Conn, error) {
	conn, ok := <-s.conns
	if !ok {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (s *server) dial(_ context.Context, _, addr string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dialed = append(s.dialed, addr)
	if s.dialError != nil {
		return nil, s.dialError
	}
	near, far := net.Pipe()
	s.conns <- far
	return near, nil
}

func (s *server) tryOpen() (backup.Store, error) {
	addresses := func() ([]net.Addr, error) { return s.addresses, nil }
	return open("s3://backups/ring", network{dial: s.dial, addresses: addresses})
}

func (s *server) open() backup.Store {
	store, err := s.tryOpen()
	require.NoError(s.t, err)
	return store
}

// openMultipart returns a store in which snapshot takes two parts.
func (s *server) openMultipart() backup.Store {
	store := s.open()
	store.(*folder).partSize = len(snapshot) - 1
	return store
}

// on answers the next requests for an operation, or all of them if times is negative.
func (s *server) on(op string, times int, answer func(x *exchange)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	earlier := s.intercept
	s.intercept = func(x *exchange) bool {
		if x.op != op || times == 0 {
			return earlier != nil && earlier(x)
		}
		times--
		answer(x)
		return true
	}
}

// sent returns the requests for an operation.
func (s *server) sent(op string) []*exchange {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.requests), func(x *exchange) bool { return x.op != op })
}

// holds checks that no upload is unfinished, and that the object f is the only one, or that none exists.
func (s *server) holds(content []byte) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	want := map[string][]byte{}
	if content != nil {
		want["ring/f"] = content
	}
	require.Equal(s.t, want, s.objects)
	require.Empty(s.t, s.uploads)
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{ResponseWriter: w, Request: r, s: s}
	x.key = strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/backups"), "/")
	x.body, _ = io.ReadAll(r.Body) // a part that is cut short fails the read-back
	x.op = operation(r, x.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, x)
	if s.intercept == nil || !s.intercept(x) {
		x.serve(w)
	}
}

func operation(r *http.Request, key string) string {
	query := r.URL.Query()
	switch {
	case r.Method == http.MethodConnect:
		return "connect"
	case query.Has("location"):
		return "locate"
	case query.Has("uploads") && r.Method == http.MethodPost:
		return "start"
	case query.Has("uploadId"):
		return map[string]string{"PUT": "part", "POST": "complete", "DELETE": "abort"}[r.Method]
	case r.Method == http.MethodPost, key == "role":
		return "role"
	case r.Method == http.MethodDelete:
		return "delete"
	case r.Method == http.MethodPut:
		return "put"
	case key == "":
		return "list"
	}
	return "get"
}

func etag(content []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(content)) }

// serve performs the request, and writes the answer to w.
func (x *exchange) serve(w http.ResponseWriter) {
	s, query := x.s, x.URL.Query()
	id := query.Get("uploadId")
	content, exists := s.objects[x.key]
	switch {
	case id != "" && s.uploads[id] == nil:
		refuse(w, 404, "NoSuchUpload")
	case x.op == "start":
		id = strconv.Itoa(len(s.requests))
		s.uploads[id] = map[int][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case x.op == "part":
		number, _ := strconv.Atoi(query.Get("partNumber"))
		s.uploads[id][number] = x.body
		w.Header().Set("ETag", etag(x.body))
	case (x.op == "complete" || x.op == "put") && exists && x.Request.Header.Get("If-None-Match") != "":
		refuse(w, 412, "PreconditionFailed")
	case x.op == "put":
		s.objects[x.key] = x.body
		w.Header().Set("ETag", etag(x.body))
	case x.op == "complete":
		content = nil
		for _, number := range slices.Sorted(maps.Keys(s.uploads[id])) {
			content = append(content, s.uploads[id][number]...)
		}
		s.objects[x.key] = content
		delete(s.uploads, id)
		fmt.Fprintf(w, "<CompleteMultipartUploadResult><Bucket>backups</Bucket>"+
			"<ETag>%s</ETag></CompleteMultipartUploadResult>", etag(content))
	case x.op == "abort":
		delete(s.uploads, id)
		w.WriteHeader(204)
	case x.op == "list":
		fmt.Fprint(w, "<ListBucketResult>")
		for key, content := range s.objects {
			if strings.HasPrefix(key, query.Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><ETag>%s</ETag></Contents>",
					key, len(content), etag(content))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case !exists: // for a deletion too, as at Google Cloud Storage
		refuse(w, 404, "NoSuchKey")
	case x.op == "delete":
		delete(s.objects, x.key)
		w.WriteHeader(204)
	default:
		w.Header().Set("ETag", etag(content))
		http.ServeContent(w, x.Request, "", time.Now(), bytes.NewReader(content))
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>No.</Message></Error>", code)
}

func refusal(status int, code string) func(*exchange) {
	return func(x *exchange) { refuse(x.ResponseWriter, status, code) }
}

// loseAnswer performs the request, and then breaks the connection.
func loseAnswer(x *exchange) {
	x.serve(httptest.NewRecorder())
	panic(http.ErrAbortHandler)
}

// stall sends nothing more until the client gives up.
func stall(x *exchange) {
	x.s.mu.Unlock()
	defer x.s.mu.Lock()
	<-x.Context().Done()
}

// sendOnly performs the request, and sends at most n bytes of the answer's body.
func (x *exchange) sendOnly(n int) {
	whole := httptest.NewRecorder()
	x.serve(whole)
	maps.Copy(x.ResponseWriter.Header(), whole.Header())
	x.ResponseWriter.Header().Set("Content-Length", strconv.Itoa(whole.Body.Len()))
	x.ResponseWriter.Header().Set("Connection", "close")
	x.WriteHeader(whole.Code)
	x.ResponseWriter.Write(whole.Body.Next(n))
	x.ResponseWriter.(http.Flusher).Flush()
}

// accessKey returns the key with which the request was signed.
func (x *exchange) accessKey() string {
	_, credential, _ := strings.Cut(x.Request.Header.Get("Authorization"), "Credential=")
	key, _, _ := strings.Cut(credential, "/")
	return key
}

var snapshot = []byte("the bytes of a snapshot, in their order")

// put stores snapshot as f.
func put(ctx context.Context, store backup.Store, overwrite bool) error {
	write := func(w io.Writer) error {
		_, err := w.Write(snapshot)
		return err
	}
	return store.Put(ctx, "f", overwrite, write, func(r io.Reader) error {
		stored, err := io.ReadAll(r)
		if err == nil && !bytes.Equal(stored, snapshot) {
			return backup.ErrMismatch
		}
		return err
	})
}

// wait lets virtual time pass.
func wait(d time.Duration) { <-time.After(d) }
