package httpapi

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// failingDeletes is a backend whose deletes fail with a code.
type failingDeletes struct {
	*memory.Store
	code backend.Code
}

func (f failingDeletes) Delete(_ context.Context, key string, _ backend.DeleteOptions) error {
	return backend.Errorf(f.code, key, "injected")
}

// After conflicts, the client falls back to the route that pops in one request.
func TestPopReturnsTheEntryWhateverBecomesOfItsDelete(t *testing.T) {
	for code, want := range map[backend.Code]backend.Code{backend.Conflict: 0, backend.UnknownOutcome: backend.UnknownOutcome} {
		c := serve(t, func(cfg *Config) { cfg.Backend = failingDeletes{cfg.Backend.(*memory.Store), code} }).client()
		_, err := c.Put(t.Context(), "k", []byte("v"), backend.PutOptions{})
		require.NoError(t, err)
		e, err := c.Pop(t.Context(), "k")
		require.Equal(t, want, backend.CodeOf(err))
		require.Equal(t, "v", string(e.Value))
	}
}
