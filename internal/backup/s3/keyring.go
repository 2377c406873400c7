package s3

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// source is a source of credentials.
type source struct {
	// origin names it in messages.
	origin string
	fetch  func(context.Context) (credentials.Value, error)
}

// credentialsError is a failure of a source of credentials, for which the storage is not to blame.
type credentialsError struct {
	origin string
	err    error
}

func (e *credentialsError) Error() string {
	return fmt.Sprintf("failed to get credentials (%s): %v", e.origin, e.err)
}

// keyring caches credentials. It is the library's provider, but only update and replace call the source,
// because the library has no context to give it.
type keyring struct {
	source
	mu      sync.Mutex
	current credentials.Value
	// renewAt is zero if the credentials do not expire.
	renewAt time.Time
}

// update fetches credentials if there are none yet, or if they are about to expire.
func (k *keyring) update(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.current.AccessKeyID != "" && (k.renewAt.IsZero() || time.Now().Before(k.renewAt)) {
		return nil
	}
	err := k.load(ctx)
	if err != nil && time.Now().Before(k.current.Expiration) {
		k.scheduleRenewal() // the source may be back before they expire
		return nil
	}
	return err
}

// replace fetches credentials after the server has refused the current ones, and reports whether they differ.
func (k *keyring) replace(ctx context.Context) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.current
	return k.load(ctx) == nil && k.current != before
}

func (k *keyring) load(ctx context.Context) error {
	value, err := k.fetch(ctx)
	if err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
		err = errors.New("the access key or its secret is missing")
	}
	if err != nil {
		return &credentialsError{origin: k.origin, err: err}
	}
	value.SignerType = credentials.SignatureV4
	k.current = value
	k.scheduleRenewal()
	return nil
}

// scheduleRenewal leaves a fifth of the remaining lifetime for failed renewals and for clock skew.
func (k *keyring) scheduleRenewal() {
	k.renewAt = time.Time{}
	if !k.current.Expiration.IsZero() {
		k.renewAt = k.current.Expiration.Add(-time.Until(k.current.Expiration) / 5)
	}
}

// Retrieve implements credentials.Provider.
func (k *keyring) Retrieve() (credentials.Value, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current, nil
}

// RetrieveWithCredContext implements credentials.Provider.
func (k *keyring) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// IsExpired keeps the library from caching the credentials too.
func (k *keyring) IsExpired() bool { return true }
