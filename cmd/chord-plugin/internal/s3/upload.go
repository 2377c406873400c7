package s3

import (
	"bytes"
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
	// cleanupTimeout bounds the cleanup after a failed upload.
	cleanupTimeout = 5 * time.Second
)

// Put uses a multipart upload, which becomes an object only when it is completed.
func (f *folder) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if !overwrite {
		if err := f.checkAbsent(ctx, name); err != nil {
			return err
		}
	}
	replaces := overwrite && f.mayExist(ctx, name)
	u, err := f.startUpload(ctx, name)
	if err != nil {
		return err
	}
	err = write(u)
	if err == nil {
		err = u.sendPart()
	}
	if err != nil {
		_ = u.abort() // the first error takes precedence, and parts are not an object
		return fmt.Errorf("%s was not written: %w", f.Path(name), err)
	}
	if err := u.complete(overwrite); err != nil {
		return u.resolve(err, check)
	}
	if err := u.readBack(check); err != nil {
		return u.discard(err, replaces)
	}
	return nil
}

func (f *folder) checkAbsent(ctx context.Context, name string) error {
	exists, err := f.exists(ctx, name)
	if exists {
		return f.errExists(name)
	}
	return err
}

// mayExist reports whether an object is listed, or the listing fails.
func (f *folder) mayExist(ctx context.Context, name string) bool {
	found := false
	err := f.walk(ctx, name, func(o minio.ObjectInfo) bool {
		found = o.Key == f.prefix+name
		return !found
	})
	return found || err != nil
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
	size     int64
	// inDoubt is set if a failed request to complete the upload may have taken effect.
	inDoubt bool
	// object is the server's answer to the request that has completed it.
	object minio.UploadInfo
}

func (f *folder) startUpload(ctx context.Context, name string) (*upload, error) {
	u := &upload{folder: f, ctx: ctx, name: name}
	options := minio.PutObjectOptions{ServerSideEncryption: f.encryption} // no later request may repeat this
	err := f.retry(ctx, func() (err error) {
		u.id, err = f.client.NewMultipartUpload(ctx, f.bucket, f.prefix+name, options)
		return err
	})
	return u, f.explain("write", name, err)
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
	options := minio.PutObjectPartOptions{
		Md5Base64: base64.StdEncoding.EncodeToString(weak[:]), Sha256Hex: hex.EncodeToString(strong[:]),
		DisableContentSha256: true, // no chunked signature, which not every server has
	}
	size := int64(len(u.buffer))
	var part minio.ObjectPart
	err := u.retry(u.ctx, func() (err error) { // a part that is sent again replaces the first
		part, err = u.client.PutObjectPart(u.ctx, u.bucket, u.prefix+u.name, u.id, number,
			bytes.NewReader(u.buffer), size, options)
		return err
	})
	if err != nil {
		return u.explain("write", u.name, err)
	}
	u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	u.size += size
	u.buffer = u.buffer[:0]
	return nil
}

// complete turns the parts into an object.
func (u *upload) complete(overwrite bool) error {
	var options minio.PutObjectOptions
	if overwrite {
		return u.explain("write", u.name, u.sendCompletion(options))
	}
	options.SetMatchETagExcept("*")
	err := u.sendCompletion(options)
	response := responseOf(err)
	switch {
	case response.StatusCode == http.StatusPreconditionFailed, response.Code == minio.PreconditionFailed:
		return u.errExists(u.name)
	case response.Code == "ConditionalRequestConflict":
		return fmt.Errorf("%s was not written, because another client was changing it; try again", u.Path(u.name))
	case refusesCondition(err):
		if err := u.checkAbsent(u.ctx, u.name); err != nil { // the upload may have taken hours
			return err
		}
		err = u.sendCompletion(minio.PutObjectOptions{})
	}
	return u.explain("write", u.name, err)
}

// refusesCondition reports whether an error may mean that the server has no conditional uploads. Google Cloud
// Storage says so with the status 400.
func refusesCondition(err error) bool {
	status := responseOf(err).StatusCode
	return classify(err) == refused && (status == http.StatusNotImplemented || status == http.StatusBadRequest)
}

func (u *upload) sendCompletion(options minio.PutObjectOptions) error {
	return u.retry(u.ctx, func() (err error) {
		u.object, err = u.client.CompleteMultipartUpload(u.ctx, u.bucket, u.prefix+u.name, u.id, u.parts, options)
		if err != nil && classify(err).transient() {
			u.inDoubt = true
		}
		return err
	})
}

func (u *upload) readBack(check func(io.Reader) error) error {
	stored, err := u.Open(u.ctx, u.name)
	if err != nil {
		return err
	}
	defer stored.Close() // read-only
	return check(stored)
}

// resolve returns the result of an upload whose completion has failed. If only an answer was lost, the retry
// finds the upload gone or the name taken, so the object's content has to decide. Nothing is deleted, because an
// object with another content may be another client's.
func (u *upload) resolve(failure error, check func(io.Reader) error) error {
	if u.inDoubt {
		err := u.readBack(check)
		if err == nil {
			return nil
		}
		if !errors.Is(err, backup.ErrMismatch) && !errors.Is(err, errNoObject) {
			failure = fmt.Errorf("%s may have been written, but could not be verified: %w", u.Path(u.name), failure)
		}
	}
	_ = u.abort() // the first error takes precedence
	return failure
}

// errOnlyCopy says why an unverified object stays. The server has checked each part, so it is probably intact.
var errOnlyCopy = errors.New("it may have replaced an earlier snapshot, so check it with chord-plugin snapshot inspect")

// discard deletes the object after its read-back has failed, and returns an error that says what is left.
func (u *upload) discard(failure error, replaces bool) error {
	damaged := errors.Is(failure, backup.ErrMismatch)
	if !damaged {
		failure = fmt.Errorf("it could not be read back: %w", failure)
	}
	own, err := u.removeOwn(replaces && !damaged)
	switch {
	case err != nil:
		return fmt.Errorf("%s was uploaded, but %w; it remains unverified: %w", u.Path(u.name), failure, err)
	case !own:
		return fmt.Errorf("%s was uploaded, but another client has replaced or deleted it: %w", u.Path(u.name), failure)
	}
	return fmt.Errorf("%s was uploaded and deleted again, because %w", u.Path(u.name), failure)
}

// removeOwn deletes the object, if it is still the one that this upload has created. If keepLast is set, it does
// so only if that brings the earlier version back.
func (u *upload) removeOwn(keepLast bool) (own bool, _ error) {
	ctx, cancel := u.cleanupContext()
	defer cancel()
	// Deleting a version cannot hit another client's, and brings back the version that was overwritten. It needs
	// a permission of its own.
	if version := u.object.VersionID; version != "" && version != "null" {
		err := u.remove(ctx, u.name, minio.RemoveObjectOptions{VersionID: version})
		if err == nil {
			return true, nil
		}
	}
	if keepLast {
		return false, errOnlyCopy
	}
	// A listing works even if the credentials may not read the object.
	err := u.walk(ctx, u.name, func(o minio.ObjectInfo) bool {
		if o.Key != u.prefix+u.name {
			return true
		}
		own = o.ETag == u.object.ETag && o.Size == u.size
		return false
	})
	if err != nil || !own {
		return false, err
	}
	return true, u.Remove(ctx, u.name)
}

func (u *upload) abort() error {
	ctx, cancel := u.cleanupContext()
	defer cancel()
	err := u.retry(ctx, func() error { return u.client.AbortMultipartUpload(ctx, u.bucket, u.prefix+u.name, u.id) })
	if fault := classify(err); fault == noUpload || fault == noObject { // an earlier attempt has aborted it
		return nil
	}
	return u.explain("abort the upload of", u.name, err)
}

func (u *upload) cleanupContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(u.ctx), cleanupTimeout)
}
