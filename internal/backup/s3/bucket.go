// Package s3 stores snapshots in S3-compatible object storage. Only the chord-plugin program imports it, so
// that hosts do not link its client library.
//
// It does not use AWS's SDK. Requiring that module would raise its version in every host that is built with an
// adapter, beyond what Vault's own S3 client works with. The SDK also runs credential_process in a shell, which the
// image lacks, and does not expose addressing_style.
package s3

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"github.com/chord-plugin/chord-plugin/internal/backup"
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
	client     *minio.Core
	keys       *keyring
	encryption encryption
	// partSize is the constant of that name, except in tests.
	partSize int
	// answered is set once the server has shown that the endpoint is right.
	answered atomic.Bool
	// prefix is empty, or ends in a slash.
	bucket, prefix string
}

// Open returns the folder at an s3:// URL. It sends no request.
func Open(url string) (backup.Store, error) { return open(url, systemNetwork()) }

func open(url string, network network) (backup.Store, error) {
	f := &folder{partSize: partSize}
	var err error
	f.bucket, f.prefix, err = backup.ParseURL(url)
	if err == nil {
		err = f.configure(network)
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
	u := &upload{folder: f, ctx: ctx, name: probeName}
	err := u.startMultipart()
	if err != nil {
		return err
	}
	return u.abort()
}

func (f *folder) exists(ctx context.Context, name string) (bool, error) {
	d := &download{folder: f, ctx: ctx, name: name}
	err := f.retry(ctx, d.connect) // HEAD gives no reasons
	switch {
	case err == nil:
		return true, d.Close()
	case classify(err) == noObject:
		return false, nil
	}
	return false, f.explain("read", name, err)
}

func (f *folder) List(ctx context.Context, prefix string) (files []backup.File, _ error) {
	err := f.walk(ctx, prefix, "", func(o minio.ObjectInfo) bool {
		if file, ok := f.fileOf(o); ok {
			files = append(files, file)
		}
		return len(files) <= maxFiles
	})
	switch {
	case err != nil:
		return nil, err
	case len(files) > maxFiles:
		return nil, fmt.Errorf("%s has more than %d objects; give snapshots a folder of their own", f.Path(""), maxFiles)
	}
	return files, nil
}

// Range implements backup.Store. It relies on the order of a listing, which S3 defines.
func (f *folder) Range(ctx context.Context, after, before string) iter.Seq2[backup.File, error] {
	return func(yield func(backup.File, error) bool) {
		err := f.walk(ctx, commonPrefix(after, before), after, func(o minio.ObjectInfo) bool {
			file, ok := f.fileOf(o)
			if !ok || file.Name <= after {
				return true
			}
			return backup.InRange(file.Name, after, before) && yield(file, nil)
		})
		if err != nil {
			yield(backup.File{}, err)
		}
	}
}

func commonPrefix(a, b string) string {
	for !strings.HasPrefix(b, a) {
		a = a[:len(a)-1]
	}
	return a
}

// fileOf returns the file for an entry of a listing, unless that is a folder.
func (f *folder) fileOf(o minio.ObjectInfo) (_ backup.File, ok bool) {
	name := strings.TrimPrefix(o.Key, f.prefix)
	return backup.File{Name: name, Size: o.Size, Modified: o.LastModified}, !strings.HasSuffix(o.Key, "/")
}

// Folders implements backup.FolderLister.
func (f *folder) Folders(ctx context.Context) (names []string, _ error) {
	examined := 0
	err := f.walk(ctx, "", "", func(o minio.ObjectInfo) bool {
		name, isFolder := strings.CutSuffix(strings.TrimPrefix(o.Key, f.prefix), "/")
		if isFolder && name != "" {
			names = append(names, name)
		}
		examined++
		return examined < maxFiles
	})
	return names, err
}

// walk calls take once for each object or folder whose name begins with prefix, until take returns false. Each page is
// retried on its own, so a long listing gets through a bucket that throttles. It asks the server to skip the names up to
// after.
func (f *folder) walk(ctx context.Context, prefix, after string, take func(minio.ObjectInfo) bool) error {
	seen := map[string]bool{} // Not every server keeps its pages apart.
	for token := ""; ; {
		var page minio.ListBucketV2Result
		err := f.retry(ctx, func() (err error) {
			page, err = f.listPage(ctx, prefix, after, token)
			return err
		})
		if err != nil {
			return f.explain("list", "", err)
		}
		for _, folder := range page.CommonPrefixes {
			page.Contents = append(page.Contents, minio.ObjectInfo{Key: folder.Prefix})
		}
		for _, o := range page.Contents {
			o.ETag = strings.Trim(o.ETag, `"`) // as the library reports it for an upload
			if !seen[o.Key] && !take(o) {
				return nil
			}
			seen[o.Key] = true
		}
		if !page.IsTruncated {
			return nil
		}
		token = page.NextContinuationToken
	}
}

// listPage returns one page. The library takes no context for that, so a canceled request goes on in the background until
// it is answered or its connection stalls.
func (f *folder) listPage(ctx context.Context, prefix, after, token string) (minio.ListBucketV2Result, error) {
	if err := ctx.Err(); err != nil {
		return minio.ListBucketV2Result{}, err
	}
	if after != "" {
		after = f.prefix + after
	}
	var page minio.ListBucketV2Result
	answered := make(chan error, 1)
	go func() {
		var err error
		page, err = f.client.ListObjectsV2(f.bucket, f.prefix+prefix, after, token, "/", 0)
		answered <- err
	}()
	select {
	case err := <-answered:
		return page, err
	case <-ctx.Done():
		return minio.ListBucketV2Result{}, ctx.Err()
	}
}

func (f *folder) Remove(ctx context.Context, name string) error {
	return f.remove(ctx, name, minio.RemoveObjectOptions{})
}

func (f *folder) remove(ctx context.Context, name string, options minio.RemoveObjectOptions) error {
	err := f.retry(ctx, func() error { return f.client.RemoveObject(ctx, f.bucket, f.prefix+name, options) })
	if classify(err) == noObject { // Google Cloud Storage answers so if an earlier attempt has deleted it
		return nil
	}
	return f.explain("delete", name, err)
}

func (f *folder) RemoveUnfinished(ctx context.Context, match func(string) bool) error {
	var page minio.ListMultipartUploadsResult
	err := f.retry(ctx, func() (err error) {
		page, err = f.client.ListMultipartUploads(ctx, f.bucket, f.prefix, "", "", "", maxUnfinished)
		return err
	})
	if err != nil {
		return f.explain("list the uploads in", "", err)
	}
	for _, u := range page.Uploads {
		name, ok := strings.CutPrefix(u.Key, f.prefix)
		if !ok || !match(name) {
			continue
		}
		if ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		err = errors.Join(err, (&upload{folder: f, ctx: ctx, name: name, id: u.UploadID}).abort())
	}
	return err
}
