//go:build cgo

package command

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>

// glibc gives each thread its own malloc arena. Goroutines move between threads, so Pebble's cache
// spreads over all arenas, and each stays at its peak size. This constructor limits glibc to one
// arena, which must happen before Go starts its threads.
__attribute__((constructor)) static void one_heap(void) {
	if (getenv("MALLOC_ARENA_MAX") == NULL) {
		mallopt(M_ARENA_MAX, 1);
	}
}
#endif
*/
import "C"

// storeInHeap is the number of bytes that Pebble takes from the Go heap. With cgo, it uses the C heap.
const storeInHeap = 0
