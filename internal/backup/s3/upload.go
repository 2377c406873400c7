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

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const (
	// partSize is how much of an upload is in memory. S3 allows maxParts parts, and some servers require them
	// to be of one size, so an object can have 156 GiB.
	partSize = 16 << 20
	maxParts = 10000
	// cleanupTimeout bounds the cleanup after a failed upload.
	cleanupTimeout = 5 * time.Second
)

// Put sends a file that fits in one part with a single request. A larger one takes a multipart upload, which becomes
// an object only when it is completed.
func (f *folder) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if !overwrite {
		if err := f.checkAbsent(ctx, name); err != nil {
			return err
		}
	}
	u := &upload{folder: f, ctx: ctx, name: name, mayReplace: overwrite}
	err := write(u)
	if err == nil && u.isMultipart() {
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
		return u.discard(err)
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
	err := f.walk(ctx, name, "", func(o minio.ObjectInfo) bool {
		found = o.Key == f.prefix+name
		return !found
	})
	return found || err != nil
}

func (f *folder) errExists(name string) error {
	return fmt.Errorf("%s already exists; specify another name, or use -overwrite", f.Path(name))
}

// upload is an upload in progress. Unlike the library's PutObject, it is aborted even after its
// context has ended, and never takes a truncated source for a complete one.
type upload struct {
	*folder
	ctx  context.Context
	name string
	// id is empty until a multipart upload has started.
	id     string
	buffer []byte
	parts  []minio.CompletePart
	size   int64
	// mayReplace is set unless the name is known to have been free. A small file is not worth a listing to find out,
	// and a conditional request proves nothing, because a server may ignore the condition.
	mayReplace bool
	// inDoubt is set if a failed request to complete the upload may have taken effect.
	inDoubt bool
	// object is the server's answer to the request that has completed it.
	object minio.UploadInfo
}

func (u *upload) isMultipart() bool { return u.id != "" }

func (u *upload) startMultipart() error {
	u.mayReplace = u.mayReplace && u.mayExist(u.ctx, u.name)
	options := minio.PutObjectOptions{ServerSideEncryption: u.encryption} // no later request may repeat this
	err := u.retry(u.ctx, func() (err error) {
		u.id, err = u.client.NewMultipartUpload(u.ctx, u.bucket, u.prefix+u.name, options)
		return err
	})
	return u.explain("write", u.name, err)
}

func (u *upload) Write(b []byte) (written int, _ error) {
	for written < len(b) {
		if len(u.buffer) == u.partSize {
			if err := u.sendPart(); err != nil {
				return written, err
			}
		}
		n := min(len(b)-written, u.partSize-len(u.buffer))
		u.reserve(n)
		u.buffer = append(u.buffer, b[written:written+n]...)
		u.size += int64(n)
		written += n
	}
	return written, nil
}

// reserve makes room for n more bytes. append would grow the buffer in many more steps, and beyond a part.
func (u *upload) reserve(n int) {
	needed := len(u.buffer) + n
	if needed > cap(u.buffer) {
		size := min(max(needed, 2*cap(u.buffer)), u.partSize)
		u.buffer = append(make([]byte, 0, size), u.buffer...)
	}
}

// checksums lets the server reject a buffer that was corrupted on the way. Locked buckets require MD5.
func (u *upload) checksums() (md5Base64, sha256Hex string) {
	weak, strong := md5.Sum(u.buffer), sha256.Sum256(u.buffer)
	return base64.StdEncoding.EncodeToString(weak[:]), hex.EncodeToString(strong[:])
}

// sendPart sends the buffer as the next part.
func (u *upload) sendPart() error {
	if !u.isMultipart() {
		if err := u.startMultipart(); err != nil {
			return err
		}
	}
	number := len(u.parts) + 1
	if number > maxParts {
		return fmt.Errorf("the snapshot exceeds %d GiB; save it to a directory", maxParts*partSize>>30)
	}
	weak, strong := u.checksums()
	options := minio.PutObjectPartOptions{
		Md5Base64: weak, Sha256Hex: strong,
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
	u.buffer = u.buffer[:0]
	return nil
}

// complete turns the parts, or the buffer of a small file, into an object.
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
		u.object, err = u.createObject(options)
		if err != nil && classify(err).transient() {
			u.inDoubt = true
		}
		return err
	})
}

func (u *upload) createObject(options minio.PutObjectOptions) (minio.UploadInfo, error) {
	key := u.prefix + u.name
	if u.isMultipart() {
		return u.client.CompleteMultipartUpload(u.ctx, u.bucket, key, u.id, u.parts, options)
	}
	options.ServerSideEncryption = u.encryption
	options.DisableContentSha256 = true // as for a part
	weak, strong := u.checksums()
	return u.client.PutObject(u.ctx, u.bucket, key, bytes.NewReader(u.buffer), u.size, weak, strong, options)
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
func (u *upload) discard(failure error) error {
	damaged := errors.Is(failure, backup.ErrMismatch)
	if !damaged {
		failure = fmt.Errorf("it could not be read back: %w", failure)
	}
	own, err := u.removeOwn(u.mayReplace && !damaged)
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
	err := u.walk(ctx, u.name, "", func(o minio.ObjectInfo) bool {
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
	if !u.isMultipart() {
		return nil
	}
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
