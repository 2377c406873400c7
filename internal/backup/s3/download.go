package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

var errReplaced = errors.New("the object was replaced during the download; try again")

// download reads an object, and resumes where a connection breaks or stalls.
type download struct {
	*folder
	ctx  context.Context
	name string
	// etag identifies the object that the first answer came from.
	etag   string
	offset int64
	// body is nil while there is no connection.
	body io.ReadCloser
	// err has ended the download. It is io.EOF after the last byte.
	err error
}

func (f *folder) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{folder: f, ctx: ctx, name: name}
	if err := f.retry(ctx, d.connect); err != nil {
		return nil, f.explain("read", name, err)
	}
	return d, nil
}

// connect requests the rest of the object.
func (d *download) connect() error {
	var options minio.GetObjectOptions
	resuming := d.offset > 0
	if resuming {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, object, header, err := d.client.GetObject(d.ctx, d.bucket, d.prefix+d.name, options)
	switch {
	case responseOf(err).StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return errReplaced
	case err != nil:
		return err
	case resuming && object.ETag != d.etag:
		err = errReplaced
	case resuming && header.Get("Content-Range") == "": // a server may ignore the range
		_, err = io.CopyN(io.Discard, body, d.offset)
	case resuming && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", d.offset)):
		err = errors.New("the server sent another range than was requested")
	}
	if err != nil {
		body.Close() // read-only
		return err
	}
	d.body, d.etag = body, object.ETag
	return nil
}

func (d *download) Read(b []byte) (n int, _ error) {
	if d.err != nil || len(b) == 0 {
		return 0, d.err
	}
	if d.body != nil {
		n, _ = d.receive(b) // if the connection is broken for good, the retries say so
	}
	if n > 0 || d.err != nil {
		return n, d.err
	}
	// Each byte that arrives renews the time for retries, so a long download survives many breaks.
	err := d.retry(d.ctx, func() (err error) {
		if d.body == nil {
			err = d.connect()
		}
		if err == nil {
			n, err = d.receive(b)
		}
		return err
	})
	if err != nil {
		d.err = d.explain("read", d.name, err)
	}
	return n, d.err
}

// receive reads from the connection, and closes it if it is broken. It returns an error only if nothing has arrived.
func (d *download) receive(b []byte) (int, error) {
	n, err := d.body.Read(b)
	d.offset += int64(n)
	switch {
	case err == io.EOF:
		d.err = err
	case err != nil:
		d.body.Close() // read-only
		d.body = nil
		if n == 0 {
			return 0, err
		}
	}
	return n, nil
}

func (d *download) Close() error {
	d.err = http.ErrBodyReadAfterClose
	if d.body == nil {
		return nil
	}
	return d.body.Close()
}
