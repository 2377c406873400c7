//go:build guide

package guide

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const plaintext = "c2VjcmV0"

// A revoker revokes tokens and encrypts with new transit keys at all servers in turn, and remembers what Vault has acknowledged.
type revoker struct {
	cluster *cluster
	cancel  context.CancelFunc
	client  sync.WaitGroup

	// The client owns these until it has stopped. ciphertexts has one for each key.
	revoked     []string
	ciphertexts map[string]string
}

func (c *cluster) startRevoker(t *testing.T) *revoker {
	c.post(t, c.servers[0], c.rootToken, "sys/mounts/transit", `{"type": "transit"}`, nil)
	var tokens []string // They exist before any snapshot, which would bring them back.
	for range 200 {
		tokens = append(tokens, c.createToken(t))
	}
	ctx, cancel := context.WithCancel(t.Context())
	r := &revoker{cluster: c, cancel: cancel, ciphertexts: map[string]string{}}
	r.client.Go(func() {
		for i := 0; i < len(tokens) && ctx.Err() == nil; i++ {
			m := c.servers[i%len(c.servers)]
			r.revoke(m, tokens[i])
			r.encrypt(m, fmt.Sprint("key-", i))
			if c.call("Sleep", 100*time.Millisecond, new(time.Time)) != nil {
				return // The lab has lost its power.
			}
		}
	})
	t.Cleanup(r.client.Wait)
	return r
}

func (r *revoker) revoke(m *machine, token string) {
	_, err := r.cluster.fetch(Request{Method: http.MethodPost, URL: vaultURL(m, "auth/token/revoke-self"), Token: token, Body: "{}"}, nil)
	if err == nil {
		r.revoked = append(r.revoked, token)
	}
}

func (r *revoker) encrypt(m *machine, key string) {
	var reply struct{ Data struct{ Ciphertext string } }
	body := fmt.Sprintf(`{"plaintext": %q}`, plaintext)
	_, err := r.cluster.fetch(Request{Method: http.MethodPost, URL: vaultURL(m, "transit/encrypt/"+key), Token: r.cluster.rootToken, Body: body}, &reply)
	if err == nil {
		r.ciphertexts[key] = reply.Data.Ciphertext
	}
}

// stopAndCheck checks that the revoked tokens are still refused, and that the keys still decrypt.
func (r *revoker) stopAndCheck(t *testing.T) {
	r.cancel()
	r.client.Wait()
	c, m := r.cluster, r.cluster.servers[0]
	require.NotEmpty(t, r.revoked)
	require.NotEmpty(t, r.ciphertexts)
	t.Logf("Vault has acknowledged %d revocations and %d new keys", len(r.revoked), len(r.ciphertexts))
	for _, token := range r.revoked {
		status, _ := c.fetch(Request{Method: http.MethodGet, URL: vaultURL(m, "secret/first-0"), Token: token}, nil)
		require.Equal(t, http.StatusForbidden, status, "a revoked token")
	}
	for key, ciphertext := range r.ciphertexts {
		var reply struct{ Data struct{ Plaintext string } }
		c.post(t, m, c.rootToken, "transit/decrypt/"+key, fmt.Sprintf(`{"ciphertext": %q}`, ciphertext), &reply)
		require.Equal(t, plaintext, reply.Data.Plaintext)
	}
}
