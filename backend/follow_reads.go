package backend

import (
	"context"
	"slices"
	"sync"
)

// Follow reads up to firstReads keys at once, until it knows the size of their values. maxReads is half of the
// operations that a node runs at once.
const firstReads, maxReads = 32, 128

// readSome reads some of the keys concurrently, adds them to the batch, and returns the others. It abandons the reads
// in progress once the batch is full, and adapts the number of the next ones to the size of the values.
func (f *follower) readSome(ctx context.Context, keys []string) (unread []string, err error) {
	reading, abandon := context.WithCancel(ctx)
	defer abandon()
	var (
		readers sync.WaitGroup
		mu      sync.Mutex
		read    = map[string]bool{}
		bytes   int
	)
	for _, key := range keys[:min(f.reads, len(keys))] {
		readers.Go(func() {
			e, failure := getPatiently(reading, f.b, key)
			mu.Lock()
			defer mu.Unlock()
			if err != nil || f.bytes >= PageBytes {
				return
			}
			if failure != nil {
				err = failure
				abandon()
				return
			}
			read[key] = true
			if e != nil {
				bytes += len(e.Value)
			}
			f.add(key, e)
			if f.bytes >= PageBytes {
				abandon()
			}
		})
	}
	readers.Wait()
	fitting := int64(PageBytes) * int64(len(read)) / int64(max(bytes, 1))
	most := max(f.reads, min(2*len(read), maxReads))
	f.reads = int(max(1, min(fitting, int64(most))))
	return slices.DeleteFunc(keys, func(key string) bool { return read[key] }), err
}
