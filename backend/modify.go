package backend

import (
	"cmp"
	"context"
)

// Modify replaces the value of key with the result of change, and returns the value that it has stored. change receives
// the current entry, or nil if the key does not exist. If it returns an error, Modify stores nothing and returns that
// error.
//
// The write is a compare-and-set with the given options, whose If must be zero. Where Flags or ExpiresAfter is zero, the
// key keeps its own, and its lifetime begins again. If another writer comes first, or the store is unavailable, Modify
// backs off and calls change again, until ctx ends. change should therefore have no side effects.
//
// Modify never applies a change twice. If it cannot tell whether its write has taken effect, it fails with
// UnknownOutcome, and the change has then been applied once or not at all. After any other error, it has not been
// applied.
func Modify(ctx context.Context, b Backend, key string, opts PutOptions, change func(old *Entry) ([]byte, error)) ([]byte, error) {
	if _, isSet := opts.If.Index(); isSet {
		return nil, Errorf(Invalid, key, "Modify sets the condition itself; leave PutOptions.If zero, and check the entry in the function")
	}
	r := newRetrier()
	for {
		old, err := getPatiently(ctx, b, key)
		if err != nil {
			return nil, err
		}
		replacing := optionsToReplace(old, opts)
		value, err := change(old)
		if err != nil {
			return nil, err
		}
		_, err = b.Put(ctx, key, value, replacing)
		if err == nil {
			return value, nil
		}
		if !isTemporary(err) || !r.pause(ctx) {
			return nil, WithContextError(ctx, err)
		}
	}
}

// optionsToReplace completes opts for a write that replaces exactly the entry old, which may be nil.
func optionsToReplace(old *Entry, opts PutOptions) PutOptions {
	if old == nil {
		opts.If = IfAbsent()
		return opts
	}
	opts.If = IfIndex(old.ModifyIndex)
	opts.Flags = cmp.Or(opts.Flags, old.Flags)
	opts.ExpiresAfter = cmp.Or(opts.ExpiresAfter, old.ExpiresAfter)
	return opts
}
