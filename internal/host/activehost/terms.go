package activehost

import (
	"context"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A SessionRing is a Ring that can end sessions.
type SessionRing interface {
	Ring
	DestroySession(ctx context.Context, id string) error
}

// EndTerms makes the active servers step down, in the clusters that the ring lists and in those with further prefixes.
func EndTerms(ctx context.Context, ring SessionRing, further ...string) error {
	all, _, err := prefixes(ctx, ring)
	all = slices.Concat(all, further)
	slices.Sort(all)
	for _, prefix := range slices.Compact(all) {
		lock, failure := ring.Get(ctx, prefix+hostkeys.ActiveLock, backend.GetOptions{})
		if lock != nil && lock.Session != "" {
			failure = ring.DestroySession(ctx, lock.Session)
		}
		err = errors.Join(err, failure)
	}
	return err
}
