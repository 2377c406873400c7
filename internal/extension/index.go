package extension

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// IndexGetter is a backend that can report the index of a missing key as cheaply as it reads the key.
type IndexGetter interface {
	// GetWithIndex is like the Get of backend.Backend, and also returns the index of the key as Watch defines it.
	GetWithIndex(ctx context.Context, key string, opts backend.GetOptions) (e *backend.Entry, index uint64, err error)
}
