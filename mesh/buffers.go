package mesh

import (
	"slices"
	"sync"
)

// keepBuffer is the largest buffer that a connection keeps while it is idle. Larger ones go from
// connection to connection: new memory costs more than all else that is done with a large frame.
const keepBuffer = 256 << 10

var largeBuffers sync.Pool // of *[]byte

// borrow returns an empty buffer with room for n bytes, if they are many and one is there; else nil.
func borrow(n int) []byte {
	if n > keepBuffer {
		if p, _ := largeBuffers.Get().(*[]byte); p != nil && cap(*p) >= n {
			return *p
		}
	}
	return nil
}

// idle returns a buffer that is no longer used, emptied, or nil if it is too large to keep.
func idle(b []byte) []byte {
	if cap(b) <= keepBuffer {
		return b[:0]
	}
	large := b[:0]
	largeBuffers.Put(&large)
	return nil
}

// withRoom returns b with room for n more bytes.
func withRoom(b []byte, n int) []byte {
	if cap(b)-len(b) >= n {
		return b
	}
	if large := borrow(len(b) + n); large != nil {
		return append(large, b...)
	}
	return slices.Grow(b, n)
}
