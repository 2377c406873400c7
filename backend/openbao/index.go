package openbao

import (
	"context"
	"errors"
	"net/http"
	"reflect"

	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

// A standby reads from a quorum, so its storage has reached every index that any server or storage has issued. An index
// therefore only says where it comes from, in a form that its other readers regard as reached too.
const (
	// requestIndex is the active server's during a client's request. A token can carry it back to Raft storage.
	requestIndex = "0"
	// noticeIndex is the active server's in its notices to standbys, which may be on storage "postgresql" during a switch.
	noticeIndex = "0/0"
	// standbyIndex is a standby's own.
	standbyIndex = "1"
)

var errNoLock = errors.New("this server has no lock in this storage; remove the ha_storage stanza, or set standby_reads = false")

// sdkObstacle returns why the linked SDK's server cannot invalidate the caches of its standbys, or nil. It looks for a
// parameter that came with physical.ReplicationIndexBackend, because OpenBao's builds record an outdated version of the SDK.
func sdkObstacle() error {
	if reflect.TypeFor[physical.InvalidateFunc]().NumIn() < 2 {
		return errors.New("this OpenBao is older than 2.7; upgrade it")
	}
	return nil
}

// index implements physical.ReplicationIndexBackend, with which OpenBao 2.7 announces each write to its standbys, and lets
// them serve reads. OpenBao calls it under one mutex for every response, so it never asks the ring.
type index struct{ s *hosting.Store }

// AppliedReplicationIndex fails if the lock is in another storage, which keeps the standbys from serving reads.
func (b index) AppliedReplicationIndex(ctx context.Context) (string, error) {
	switch {
	case !b.s.UsesLock():
		return "", errNoLock
	case b.s.IsReadingStandby():
		return standbyIndex, nil
	case ctx.Value(logical.CtxKeyInFlightRequestID{}) != nil:
		return requestIndex, nil
	}
	return noticeIndex, nil
}

// GreaterEqualReplicationIndex answers two questions. If left is the server's own index, it is whether the storage has
// reached right, which it has.
//
// Otherwise it is whether a client at a standby must wait for an invalidation that is still in progress. A request with
// X-Vault-Index has asked for that, and is checked with the context of the HTTP server. A token must not wait, because
// OpenBao would answer 403.
func (b index) GreaterEqualReplicationIndex(ctx context.Context, left, _ string) (bool, error) {
	isOwn := left == standbyIndex || !b.s.IsReadingStandby()
	return isOwn || ctx.Value(http.ServerContextKey) != nil, nil
}
