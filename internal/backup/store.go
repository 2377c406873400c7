package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
)

// ErrMismatch means that a store has corrupted a file.
var ErrMismatch = errors.New("the stored file differs from what was written; check the storage")

// Store is a directory, or a folder in a bucket. Names are relative to it.
type Store interface {
	// Path returns the path or URL of a file.
	Path(name string) string
	// Probe returns an error if a file could not be saved. It leaves nothing behind.
	Probe(ctx context.Context) error
	// Put stores what write writes, and lets check read it back. The file never appears if write fails, and
	// does not remain if check returns ErrMismatch.
	Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the complete files whose names begin with prefix.
	List(ctx context.Context, prefix string) ([]File, error)
	// Range yields the complete files whose names sort between after and before, in order, and ends at the first error.
	// An empty before means no limit. Its cost does not depend on the files outside the range, or on those not consumed.
	Range(ctx context.Context, after, before string) iter.Seq2[File, error]
	Remove(ctx context.Context, name string) error
	// RemoveUnfinished deletes what interrupted calls of Put have left, for the names that match.
	RemoveUnfinished(ctx context.Context, match func(name string) bool) error
}

// FolderLister is a Store that can name the folders directly below it.
type FolderLister interface {
	Folders(ctx context.Context) ([]string, error)
}

// File is a file in a Store. It has only a name if it cannot be examined.
type File struct {
	Name     string
	Size     int64
	Modified time.Time
}

// InRange reports whether a name belongs to a range of Store.Range.
func InRange(name, after, before string) bool { return name > after && (before == "" || name < before) }

// BucketOpener returns the store at an s3:// URL. Only the chord-plugin program has one, so that hosts do not
// link an S3 client.
type BucketOpener func(url string) (Store, error)

var (
	urlScheme = regexp.MustCompile(`^\s*[A-Za-z][A-Za-z0-9+.-]*:/+`)
	// urlSecrets matches credentials, which may contain slashes, and options. It is applied after the scheme.
	urlSecrets = regexp.MustCompile(`(?s)^(?:[^/]*:.*|[^/]*)(@)|(\?).*`)
	bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{1,61}[A-Za-z0-9]$`)
)

// IsURL reports whether a location is meant as a URL rather than a path.
func IsURL(location string) bool { return conftext.IsURL(location) }

// ParseURL splits s3://BUCKET/KEY. As in the AWS CLI, the key is not percent-encoded.
func ParseURL(url string) (bucket, key string, err error) {
	scheme, rest, _ := strings.Cut(url, "://")
	bucket, key, _ = strings.Cut(rest, "/")
	switch {
	case !strings.EqualFold(scheme, "s3"):
		err = errors.New("a URL must have the form s3://BUCKET/PATH; set AWS_ENDPOINT_URL to choose the server")
	case strings.ContainsAny(bucket, "@:") || strings.Contains(rest, "?"):
		err = errors.New("an s3:// URL takes no server, credentials or options; set AWS_ENDPOINT_URL and the other AWS_* variables")
	case !bucketName.MatchString(bucket):
		err = fmt.Errorf("%q is not the name of a bucket", bucket)
	case strings.Contains(rest, "//") || strings.Contains(rest+"/", "/./") || strings.Contains(rest+"/", "/../"):
		err = errors.New(`the path has an empty, "." or ".." segment; remove it`)
	}
	return bucket, key, err
}

// RedactURL hides the parts of an invalid URL that may be secret.
func RedactURL(url string) string {
	scheme := urlScheme.FindString(url)
	return scheme + urlSecrets.ReplaceAllString(url[len(scheme):], "$2[hidden]$1")
}
