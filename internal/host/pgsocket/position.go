package pgsocket

import (
	"context"
	"fmt"
	"math"
	"time"
)

// OpenBao 2.7 asks for the position in PostgreSQL's log with every response, under one mutex, so the answer never waits.
//
// The active server labels each invalidation with a position, and gives one to each client. A standby serves that client
// once it has reached the position, and has no earlier invalidation left. So the active server's positions rise, or later
// writes would hold the client up. They follow the clock, because tokens can carry them into another term or ring.
// A standby has reached them all: each of its reads shows every write that the active server knows of.

func (c *conn) logPosition(context.Context, args) (result, error) {
	c.identities.Store(nil) // The connection now serves a client's request.
	position := c.host.nextPosition()
	return selected(fmt.Appendf(nil, "%X/%X", position>>32, uint32(position))), nil
}

func (h *host) nextPosition() uint64 {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.markClustered()
	if !h.term.isWanted() && h.standby.followsAnother() {
		return math.MaxUint64
	}
	h.position = max(h.position+1, uint64(time.Now().UnixMicro()))
	return h.position
}
