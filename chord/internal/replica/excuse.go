package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A node can excuse a key from the limit of full disks, by telling its owners before it writes. The node decides
// how much it may write that way; see kv/allowance.go. Exhausted disks make no exception.

const (
	// excuseTime is how long a key stays excused.
	excuseTime = 30 * time.Second
	// excuseTimeout bounds the wait for the owners. The round trip is added.
	excuseTimeout = time.Second
	// MaxExcused is the most keys that one call may excuse.
	MaxExcused = 1024
)

// excuses records until which uptime each key is excused.
type excuses struct {
	mu    sync.Mutex
	until map[string]time.Duration
}

// ExcuseRequest asks a member to store some keys although its disk is full.
type ExcuseRequest struct{ Keys []string }

// Excuse has the full owners of some keys accept them for a while. If too few owners hear of it, the write that follows is
// refused like any other.
func (r *Replica) Excuse(ctx context.Context, st *core.RingState, keys []string) {
	// Each owner hears of all keys, because any of them may coordinate a transaction.
	nodes := []ring.Node{r.core.ID.Node()}
	for _, key := range keys {
		g := st.Placement.Group(key)
		for _, owner := range g.Owners() {
			if !slices.Contains(nodes, owner) && r.core.Peers.Usable(owner) {
				nodes = append(nodes, owner)
			}
		}
	}
	req := &ExcuseRequest{Keys: keys}
	timeout := r.core.Peers.RoundTrips().Extend(excuseTimeout, 1)
	core.CallEach(ctx, nodes, timeout, func(ctx context.Context, node ring.Node) (*struct{}, error) {
		return core.Call(ctx, r.core, node, core.CallExcuse, req, r.onExcuse)
	})
}

func (r *Replica) onExcuse(_ context.Context, req *ExcuseRequest) (*struct{}, error) {
	if len(req.Keys) > MaxExcused {
		return nil, fmt.Errorf("request has %d keys; the limit is %d", len(req.Keys), MaxExcused)
	}
	e, now := &r.excuses, r.core.Uptime()
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.until, func(_ string, until time.Duration) bool { return until <= now })
	for _, key := range req.Keys {
		e.until[key] = now + excuseTime
	}
	return &struct{}{}, nil
}

// isExcused is register.Config.Essential.
func (r *Replica) isExcused(key string) bool {
	r.excuses.mu.Lock()
	defer r.excuses.mu.Unlock()
	return r.core.Uptime() < r.excuses.until[key]
}
