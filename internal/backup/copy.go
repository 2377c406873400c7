package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"io"

	"filippo.io/age"

	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// writeBuffer is the size of write buffers, in bytes.
const writeBuffer = 64 << 10

// Copy copies a snapshot, verifies it on the way, and encrypts it if there are recipients.
func Copy(to io.Writer, from io.Reader, recipients Recipients) (*snapfile.Info, error) {
	if len(recipients) > 0 {
		encrypted, err := age.Encrypt(to, recipients...)
		if err != nil {
			return nil, err
		}
		info, err := Copy(encrypted, from, nil)
		if err != nil {
			return nil, err // without its last chunk, age rejects the output too
		}
		return info, encrypted.Close()
	}
	w := bufio.NewWriterSize(to, writeBuffer)
	in := &stickyReader{r: io.TeeReader(from, w)}
	info, err := snapfile.Read(in, nil, func(*jsonl.Entry) error { return nil })
	if err != nil {
		return nil, in.causeOr(err)
	}
	return info, w.Flush()
}

// Put copies a snapshot to a store. It reads the file back and compares hashes, which needs no private key.
func Put(ctx context.Context, to Store, name string, overwrite bool, from io.Reader, recipients Recipients) (info *snapfile.Info, err error) {
	if err := CheckName(name, recipients); err != nil {
		return nil, err
	}
	written, stored := sha256.New(), sha256.New()
	err = to.Put(ctx, name, overwrite, func(w io.Writer) (err error) {
		info, err = Copy(io.MultiWriter(w, written), from, recipients)
		return err
	}, func(r io.Reader) error {
		if _, err := io.Copy(stored, r); err != nil {
			return err
		}
		if !bytes.Equal(written.Sum(nil), stored.Sum(nil)) {
			return ErrMismatch
		}
		return nil
	})
	return info, err
}

// stickyReader keeps its first error, which a parser would report as damaged input.
type stickyReader struct {
	r   io.Reader
	err error
}

func (s *stickyReader) Read(b []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.r.Read(b)
	}
	return n, s.err
}

// causeOr returns the reader's error if it has failed, and otherwise err.
func (s *stickyReader) causeOr(err error) error {
	if s.err != nil && s.err != io.EOF {
		return s.err
	}
	return err
}
