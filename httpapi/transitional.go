package httpapi

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/internal/access"
)

// The ACL and snapshot handlers still call these. The gate does their work.

func (h *Handler) ofRing(_ access.Level, _ access.Resource, a answer) answer { return a }

func (h *Handler) note(context.Context, string, string, error) {}

func (h *Handler) may(ctx context.Context, need access.Level, what access.Resource, name string) error {
	return callerOf(ctx).may(ctx, need, what, name)
}

func (h *Handler) setMeta(w http.ResponseWriter, _ uint64, _ bool) { setIndex(w, h.newest.raise(0)) }
