package extension

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A StreamLister lists any number of keys in constant memory. It is as expensive as ringadmin.Instant, so use it only
// for listings that are too long for List.
type StreamLister interface {
	// ListStream calls do with the keys that were under prefix at one instant during the call.
	ListStream(ctx context.Context, prefix string, values bool, do func(ListWalk) error) error
}

// A ListWalk calls take for each key, in order, and stops at the first error. The item is valid only until
// take returns, but take may retain its name and entry. A ListWalk may be called repeatedly until do
// returns.
type ListWalk func(take func(*backend.ListItem) error) (ListWalked, error)

// ListWalked summarizes a completed ListWalk.
type ListWalked struct {
	// Index is the same as backend.ListResult.Index.
	Index uint64
	// UnderWay reports that changes were in progress at the cut. Each is included completely or not at all,
	// but other readers may have observed them in a different order. If UnderWay is false, the listing is
	// linearizable, like the result of List.
	UnderWay bool
}
