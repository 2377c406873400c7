// Package shared lets the goroutines that work on the same thing find each other.
package shared

import (
	"reflect"
	"sync"
	"time"
)

// A Table has a value for each key that is in use. Set New before the first call.
type Table[K comparable, V any] struct {
	// New creates the value for the first user of a key.
	New func() V

	mu      sync.Mutex
	entries map[K]*entry[V]
}

type entry[V any] struct {
	value V
	users int
	// keepUntil is when the entry may be removed, and removal the timer that does so.
	keepUntil time.Time
	removal   *time.Timer
}

// Join returns the value of key. The caller must call leave once. The table then forgets the value as soon as it has no
// users, and the time that each has asked to keep it for has passed.
//
// A key that contains an interface value of an incomparable type equals no other, so it gets a value of its own.
func (t *Table[K, V]) Join(key K) (value V, leave func(keep time.Duration)) {
	if !reflect.ValueOf(key).Comparable() {
		return t.New(), func(time.Duration) {}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[key]
	if e == nil {
		if t.entries == nil {
			t.entries = map[K]*entry[V]{}
		}
		e = &entry[V]{value: t.New()}
		t.entries[key] = e
	}
	e.users++
	return e.value, func(keep time.Duration) {
		t.mu.Lock()
		defer t.mu.Unlock()
		e.users--
		if keep > time.Until(e.keepUntil) {
			e.keepUntil = time.Now().Add(keep)
		}
		t.expire(key, e)
	}
}

// expire removes an unused entry, now or when it is due. The caller holds t.mu.
func (t *Table[K, V]) expire(key K, e *entry[V]) {
	left := time.Until(e.keepUntil)
	switch {
	case e.users > 0 || t.entries[key] != e:
	case left <= 0:
		delete(t.entries, key)
	case e.removal == nil:
		e.removal = time.AfterFunc(left, func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			e.removal = nil
			t.expire(key, e)
		})
	}
}
