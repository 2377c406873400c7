// Package kv puts different key/value stores behind one interface. Each implementation uses the protocol
// that the store's own users would.
package kv

import "context"

// Entry is a key's value and version.
type Entry struct {
	Value []byte
	// Index is the key's version, or 0 if the key does not exist.
	Index uint64
}

// Store is a client of a key/value store. All reads are linearizable. A Store is safe for concurrent use.
type Store interface {
	// Get reads a key.
	Get(ctx context.Context, key string) (Entry, error)
	// Put stores a value.
	Put(ctx context.Context, key string, value []byte) error
	// Swap stores a value if the key's version is index, and reports whether it did. If it did not and the
	// system returns the current entry, now holds that entry.
	Swap(ctx context.Context, key string, value []byte, index uint64) (held bool, now *Entry, err error)
	// Names lists the keys under a prefix and returns their number.
	Names(ctx context.Context, prefix string) (int, error)
	// Txn atomically stores a value at several keys.
	Txn(ctx context.Context, keys []string, value []byte) error
	// Close closes the connections.
	Close() error
}
