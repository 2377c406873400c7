// Package s3 stores snapshots in S3-compatible object storage. It is internal to the chord-plugin program, so
// that hosts do not link its client library.
package s3

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

const (
	// probeName is the object whose upload a probe starts and aborts.
	probeName = ".chord-probe"
	// maxFiles bounds a listing, and maxUnfinished the interrupted uploads that are examined at a time.
	maxFiles      = 1_000_000
	maxUnfinished = 1000
)

// folder is a backup.Store in a bucket.
type folder struct {
	client *minio.Core
	// origin names the source of the credentials.
	origin string
	// prefix is empty, or ends in a slash.
	bucket, prefix string
}

// Open returns the folder at an s3:// URL. It sends no request.
func Open(url string) (backup.Store, error) {
	f := &folder{}
	var err error
	if f.bucket, f.prefix, err = backup.ParseURL(url); err == nil {
		f.client, f.origin, err = newClient()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", backup.RedactURL(url), err)
	}
	if f.prefix != "" {
		f.prefix = strings.TrimSuffix(f.prefix, "/") + "/"
	}
	return f, nil
}

func (f *folder) Path(name string) string { return "s3://" + f.bucket + "/" + f.prefix + name }

// Probe creates no object, which a versioned or locked bucket would keep.
func (f *folder) Probe(ctx context.Context) error {
	if _, err := f.List(ctx, probeName); err != nil {
		return err
	}
	if _, err := f.exists(ctx, probeName); err != nil {
		return err
	}
	u, err := f.startUpload(ctx, probeName)
	if err != nil {
		return err
	}
	return u.abort()
}

func (f *folder) exists(ctx context.Context, name string) (bool, error) {
	body, _, _, err := f.client.GetObject(ctx, f.bucket, f.prefix+name, minio.GetObjectOptions{}) // HEAD gives no reasons
	if err == nil {
		return true, body.Close()
	}
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return false, nil
	}
	return false, f.explain("read", name, err)
}

func (f *folder) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := f.client.GetObject(ctx, f.bucket, f.prefix+name, minio.GetObjectOptions{})
	return body, f.explain("read", name, err)
}

func (f *folder) List(ctx context.Context, prefix string) (files []backup.File, _ error) {
	for o := range f.client.ListObjectsIter(ctx, f.bucket, minio.ListObjectsOptions{Prefix: f.prefix + prefix}) {
		switch {
		case o.Err != nil:
			return nil, f.explain("list", "", o.Err)
		case len(files) == maxFiles:
			return nil, fmt.Errorf("%s has more than %d objects; give snapshots a folder of their own", f.Path(""), maxFiles)
		case !strings.HasSuffix(o.Key, "/"):
			files = append(files, backup.File{Name: strings.TrimPrefix(o.Key, f.prefix), Size: o.Size, Modified: o.LastModified})
		}
	}
	return files, f.explain("list", "", ctx.Err()) // a canceled listing just ends
}

func (f *folder) Remove(ctx context.Context, name string) error {
	return f.explain("delete", name, f.client.RemoveObject(ctx, f.bucket, f.prefix+name, minio.RemoveObjectOptions{}))
}

func (f *folder) RemoveUnfinished(ctx context.Context, match func(string) bool) error {
	page, err := f.client.ListMultipartUploads(ctx, f.bucket, f.prefix, "", "", "", maxUnfinished)
	if err != nil {
		return f.explain("list the uploads in", "", err)
	}
	for _, u := range page.Uploads {
		if name, ok := strings.CutPrefix(u.Key, f.prefix); ok && match(name) {
			err = errors.Join(err, (&upload{folder: f, ctx: ctx, name: name, id: u.UploadID}).abort())
		}
	}
	return err
}

// explain adds the object, the server and a remedy to the library's error, which may be nil.
func (f *folder) explain(verb, name string, err error) error {
	if err == nil {
		return nil
	}
	what := fmt.Sprintf("%s %s at %s", verb, f.Path(name), f.client.EndpointURL().Host)
	response := minio.ToErrorResponse(err)
	status, reason := response.StatusCode, fmt.Sprintf("%.200s (%s)", strings.TrimSuffix(response.Message, "."), response.Code)
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("%s: %w", what, context.Canceled)
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(x509.HostnameError)), errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%s: %w; check AWS_ENDPOINT_URL and AWS_CA_BUNDLE", what, err)
	case status == 0:
		return fmt.Errorf("%s: the storage is unavailable: %w (credentials: %s)", what, err, f.origin)
	case status >= http.StatusInternalServerError, status == http.StatusTooManyRequests, status == http.StatusRequestTimeout,
		strings.HasPrefix(response.Code, "RequestTime"), strings.Contains(response.Code, "Quota"):
		return fmt.Errorf("%s: the storage is unavailable: %s", what, reason)
	case response.Code == minio.NoSuchBucket:
		return fmt.Errorf("%s: the bucket %q does not exist; create it, or check the URL and AWS_ENDPOINT_URL", what, f.bucket)
	case response.Code == minio.NoSuchKey:
		return fmt.Errorf("%s: no such object; see chord-plugin snapshot list %s", what, f.Path(""))
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		return fmt.Errorf("%s: %s; check the credentials (%s) and their permissions", what, reason, f.origin)
	}
	return fmt.Errorf("%s: %s; check AWS_ENDPOINT_URL and AWS_REGION", what, reason)
}
