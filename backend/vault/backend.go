// Package vault is chord-plugin's storage backend for Vault. It provides a physical.Factory that starts the
// plugin or embeds the node in Vault's own process, depending on the storage stanza. See
// docs/hosts/adapter.md for the stanza, and for how to build Vault with this package.
package vault

import (
	"context"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/physical"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

var _ physical.Factory = Factory

// Factory is a physical.Factory. The map is the storage stanza; see hosting.Open for its keys and errors.
// Vault never closes a storage, so the plugin ends with the process. Other callers may call Close on the
// result.
func Factory(config map[string]string, logger hclog.Logger) (physical.Backend, error) {
	s, err := hosting.Open(config, logger)
	if err != nil {
		return nil, err
	}
	if err := s.CheckStandbyReads(); err != nil {
		_ = s.Close() // The earlier error takes precedence.
		return nil, err
	}
	return New(s), nil
}

// New returns a physical.Backend over an open store. Vault detects features through type assertions, so the
// result implements exactly the interfaces that the backend supports:
//
//   - physical.HABackend and physical.RedirectDetect if it has locks
//   - physical.FencingHABackend if it also has fences
//   - physical.Transactional and physical.TransactionalLimits if it has transactions
//
// The result is always an io.Closer.
func New(s *hosting.Store) physical.Backend {
	s.ReadLocally()
	can := s.Capabilities()
	locks, transacts := can.Has(backend.CanLock), can.Has(backend.CanTransact)
	fences := can.Has(backend.CanLock | backend.CanFence)
	switch b, h, f, t := (storage{s}), (ha{s}), (fencing{s}), (transactions{s}); {
	case fences && transacts:
		return struct {
			storage
			ha
			fencing
			transactions
		}{b, h, f, t}
	case fences:
		return struct {
			storage
			ha
			fencing
		}{b, h, f}
	case locks && transacts:
		return struct {
			storage
			ha
			transactions
		}{b, h, t}
	case locks:
		return struct {
			storage
			ha
		}{b, h}
	case transacts:
		return struct {
			storage
			transactions
		}{b, t}
	default:
		return b
	}
}

// storage implements the methods that every backend supports.
type storage struct{ s *hosting.Store }

func (b storage) Put(ctx context.Context, e *physical.Entry) error {
	return b.s.Put(ctx, e.Key, e.Value, unfenced(ctx))
}

func (b storage) Get(ctx context.Context, key string) (*physical.Entry, error) {
	e, err := b.s.Get(ctx, key)
	if e == nil {
		return nil, err
	}
	return &physical.Entry{Key: key, Value: e.Value}, nil
}

func (b storage) Delete(ctx context.Context, key string) error {
	return b.s.Delete(ctx, key, unfenced(ctx))
}

func (b storage) List(ctx context.Context, prefix string) ([]string, error) {
	return b.s.List(ctx, prefix, "", 0)
}

func (b storage) Close() error { return b.s.Close() }
