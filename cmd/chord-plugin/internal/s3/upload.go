package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

const (
	// partSize is how much of an upload is in memory. S3 allows maxParts parts, and some servers require them
	// to be of one size, so an object can have 156 GiB.
	partSize = 16 << 20
	maxParts = 10000
	// abortTimeout bounds the cleanup after a failed upload.
	abortTimeout = 5 * time.Second
)

// Put uses a multipart upload, which becomes an object only when it is completed.
func (f *folder) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if !overwrite {
		if exists, err := f.exists(ctx, name); err != nil || exists {
			return cmp.Or(err, f.errExists(name))
		}
	}
	u, err := f.startUpload(ctx, name)
	if err != nil {
		return err
	}
	if err = write(u); err != nil {
		err = fmt.Errorf("%s was not written: %w", f.Path(name), err)
	} else {
		err = u.complete(overwrite)
	}
	if err != nil {
		_ = u.abort() // the first error takes precedence, and parts are not an object
		return err
	}
	stored, err := f.Open(ctx, name)
	if err == nil {
		defer stored.Close() // read-only
		err = check(stored)
	}
	switch {
	case errors.Is(err, backup.ErrMismatch):
		return errors.Join(fmt.Errorf("%s: %w", f.Path(name), err), f.Remove(ctx, name))
	case err != nil:
		return fmt.Errorf("%s was uploaded, but could not be read back: %w", f.Path(name), err)
	}
	return nil
}

func (f *folder) errExists(name string) error {
	return fmt.Errorf("%s already exists; specify another name, or use -overwrite", f.Path(name))
}

// upload is a multipart upload in progress. Unlike the library's PutObject, it is aborted even after its
// context has ended, and never takes a truncated source for a complete one.
type upload struct {
	*folder
	ctx      context.Context
	name, id string
	buffer   []byte
	parts    []minio.CompletePart
}

func (f *folder) startUpload(ctx context.Context, name string) (*upload, error) {
	id, err := f.client.NewMultipartUpload(ctx, f.bucket, f.prefix+name, minio.PutObjectOptions{})
	return &upload{folder: f, ctx: ctx, name: name, id: id}, f.explain("write", name, err)
}

func (u *upload) Write(b []byte) (written int, _ error) {
	if u.buffer == nil {
		u.buffer = make([]byte, 0, partSize)
	}
	for written < len(b) {
		if len(u.buffer) == partSize {
			if err := u.sendPart(); err != nil {
				return written, err
			}
		}
		n := min(len(b)-written, partSize-len(u.buffer))
		u.buffer = append(u.buffer, b[written:written+n]...)
		written += n
	}
	return written, nil
}

// sendPart sends the buffer with its checksums, so that the server rejects a part that was corrupted on the way.
func (u *upload) sendPart() error {
	number := len(u.parts) + 1
	if number > maxParts {
		return fmt.Errorf("the snapshot exceeds %d GiB; save it to a directory", maxParts*partSize>>30)
	}
	weak, strong := md5.Sum(u.buffer), sha256.Sum256(u.buffer) // locked buckets require MD5
	part, err := u.client.PutObjectPart(u.ctx, u.bucket, u.prefix+u.name, u.id, number, bytes.NewReader(u.buffer), int64(len(u.buffer)), minio.PutObjectPartOptions{
		Md5Base64: base64.StdEncoding.EncodeToString(weak[:]), Sha256Hex: hex.EncodeToString(strong[:]),
		DisableContentSha256: true, // no chunked signature, which not every server has
	})
	if err != nil {
		return u.explain("write", u.name, err)
	}
	u.buffer, u.parts = u.buffer[:0], append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	return nil
}

func (u *upload) complete(overwrite bool) error {
	if err := u.sendPart(); err != nil {
		return err
	}
	var opts minio.PutObjectOptions
	if !overwrite {
		opts.SetMatchETagExcept("*")
	}
	_, err := u.client.CompleteMultipartUpload(u.ctx, u.bucket, u.prefix+u.name, u.id, u.parts, opts)
	switch minio.ToErrorResponse(err).StatusCode {
	case http.StatusPreconditionFailed:
		return u.errExists(u.name)
	case http.StatusNotImplemented: // Without conditional writes, the check in Put has to do.
		_, err = u.client.CompleteMultipartUpload(u.ctx, u.bucket, u.prefix+u.name, u.id, u.parts, minio.PutObjectOptions{})
	}
	return u.explain("write", u.name, err)
}

func (u *upload) abort() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), abortTimeout)
	defer cancel()
	return u.explain("abort the upload of", u.name, u.client.AbortMultipartUpload(ctx, u.bucket, u.prefix+u.name, u.id))
}
