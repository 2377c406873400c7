package points

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const (
	// Up to aheadFiles of at most aheadBytes each are downloaded in advance. Otherwise each of hundreds of small
	// increments would cost a round trip to another region.
	aheadFiles = 16
	aheadBytes = 1 << 20
)

// An opener returns the contents of one file.
type opener func() (io.ReadCloser, error)

// eachFile calls use for each point of a route, in order.
func eachFile(ctx context.Context, store backup.Store, route []*Point, use func(*Point, opener) error) error {
	var downloads sync.WaitGroup
	defer downloads.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	prepare := func(f backup.File) opener {
		open := func() (io.ReadCloser, error) { return store.Open(ctx, f.Name) }
		if f.Size > aheadBytes {
			return open
		}
		download := sync.OnceValues(func() (io.ReadCloser, error) { return readAhead(open) })
		downloads.Go(func() { _, _ = download() }) // use gets the same result
		return download
	}
	openers := make([]opener, 0, len(route))
	for i, p := range route {
		for len(openers) < min(i+aheadFiles, len(route)) {
			openers = append(openers, prepare(route[len(openers)].File))
		}
		if err := use(p, openers[i]); err != nil {
			return err
		}
		openers[i] = nil
	}
	return nil
}

func readAhead(open opener) (io.ReadCloser, error) {
	f, err := open()
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	data, err := io.ReadAll(io.LimitReader(f, aheadBytes+1))
	return io.NopCloser(bytes.NewReader(data)), err
}
