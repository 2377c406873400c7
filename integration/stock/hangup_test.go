//go:build stock

package stock

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var (
	hangUps          = flag.Int64("hangups", 1000, "how often the clients of TestHangUps hang up")
	impatientClients = flag.Int("clients", 8, "the number of those clients; use hundreds for overload")
)

// An impatientClient hangs up at a random moment of about every second request.
type impatientClient struct {
	*fleet
	patience time.Duration
}

var unpaced = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// post reports whether the client has waited for the response.
func (c *impatientClient) post(s *vaultfleet.Server, path string, body object) bool {
	ctx, hangUp := context.WithTimeout(c.ctx, rand.N(c.patience))
	defer hangUp()
	text, _ := json.Marshal(body) // Neither call fails with the arguments of these tests.
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.Addr+"/v1/"+path, bytes.NewReader(text))
	r.Header.Set("X-Vault-Token", c.vault.Root)
	response, err := unpaced.Do(r)
	if err != nil {
		c.patience = min(c.patience+c.patience/4, requestTimeout)
		return false
	}
	c.patience -= c.patience / 5
	_ = response.Body.Close()
	return true
}

// Clients hang up during their changes, and often repeat them at once. That causes no failover, and the next active
// server finds in the storage what this one had in its memory.
func TestHangUps(t *testing.T) { forEachStorage(t, 3, testHangUps) }

// A change returns the path and the body of a request, given a random number.
type change func(n int) (string, object)

// adminChanges can end a term on storage "postgresql". The names repeat, so that a duplicate could arise.
var adminChanges = []change{
	func(n int) (string, object) { return fmt.Sprint("sys/mounts/kv-", n%30), object{"type": "kv"} },
	func(n int) (string, object) { return fmt.Sprint("sys/auth/users-", n%30), object{"type": "userpass"} },
	func(n int) (string, object) { return "sys/mounts/plain/tune", object{"description": fmt.Sprint(n)} },
	func(n int) (string, object) { return vaultfleet.KV + "/config", object{"max_versions": 10 + n%10} },
	func(int) (string, object) { return "transit/keys/rotated/rotate", nil },
	func(n int) (string, object) {
		return fmt.Sprint("sys/policies/acl/app-", n%30), object{"policy": fmt.Sprint("# ", n)}
	},
}

func testHangUps(f *fleet, s socketring.Storage) {
	const secrets, tenant = 100, "0cdd949e-e757-8c0f-5f0a-72e07a4a61d0"
	old := f.active()
	f.ok(old, http.MethodPost, "sys/mounts/plain", object{"type": "kv"})
	f.ok(old, http.MethodPost, "sys/mounts/transit", object{"type": "transit"})
	f.ok(old, http.MethodPost, "transit/keys/rotated", nil)
	f.ok(old, http.MethodPost, "sys/auth/approle", object{"type": "approle"})
	f.ok(old, http.MethodPost, "auth/approle/role/app", object{"role_id": "app"})
	secretID := f.ok(old, http.MethodPost, "auth/approle/role/app/secret-id", nil).String("data", "secret_id")
	changes := []change{
		func(n int) (string, object) { return fmt.Sprint("plain/", n%secrets), object{"n": n} },
		func(n int) (string, object) {
			return fmt.Sprint(vaultfleet.KV, "/data/", n%secrets), object{"data": object{"n": n}}
		},
		func(int) (string, object) {
			return "auth/approle/login", object{"role_id": "app", "secret_id": secretID}
		},
		func(n int) (string, object) { return "identity/group", object{"name": fmt.Sprint(n)} },
		func(n int) (string, object) { return "identity/entity", object{"name": fmt.Sprint(n)} },
	}
	changes = append(changes,
		func(n int) (string, object) { return "plain/config", object{"n": n} },
		func(n int) (string, object) { return "plain/" + tenant + "/config", object{"n": n} },
		func(n int) (string, object) {
			return fmt.Sprint("transit/encrypt/customer-", n%(10*secrets)), object{"plaintext": "YQ=="}
		},
	)
	if s == socketring.Cockroach {
		changes = append(changes, adminChanges...)
	}
	paths := []string{
		"identity/group/id?list=true", "identity/entity/id?list=true", "sys/mounts", "sys/auth", "sys/policies/acl?list=true",
		vaultfleet.KV + "/config", "transit/keys/rotated", "transit/keys?list=true", "plain/config", "plain/" + tenant + "/config",
	}
	for i := range secrets {
		paths = append(paths, fmt.Sprint("plain/", i), fmt.Sprint(vaultfleet.KV, "/data/", i))
	}

	var clients sync.WaitGroup
	var hungUp, answered atomic.Int64
	for i := range max(*impatientClients, len(changes)) {
		clients.Go(func() {
			c := &impatientClient{f, 50 * time.Millisecond}
			for hungUp.Load() < *hangUps {
				path, body := changes[i%len(changes)](rand.IntN(1e9))
				for range 2 {
					if c.post(old, path, body) {
						answered.Add(1)
						break
					}
					hungUp.Add(1)
				}
			}
		})
	}
	clients.Wait()
	f.Logf("%d hang-ups, and %d answers", hungUp.Load(), answered.Load())
	awaitRenewals() // The abandoned requests end, and so would the term.
	believed := f.readAll(old, paths)
	require.Equal(f, 1, f.terms(), "the log of the first active server's agent ends:\n%s", f.Members[f.index(old)].Tail(10))

	ciphertexts := map[string]any{}
	for _, key := range f.ok(old, "LIST", "transit/keys", nil).Get("data", "keys").([]any) {
		encrypted := f.ok(old, http.MethodPost, fmt.Sprint("transit/encrypt/", key), object{"plaintext": "YQ=="})
		ciphertexts[key.(string)] = encrypted.Get("data", "ciphertext")
	}

	f.ok(old, http.MethodPost, "sys/step-down", nil)
	next := f.active(old)
	for i, stored := range f.readAll(next, paths) {
		require.Equal(f, believed[i], stored, paths[i])
	}
	for key, ciphertext := range ciphertexts {
		f.ok(next, http.MethodPost, "transit/decrypt/"+key, object{"ciphertext": ciphertext})
	}
}

// readAll returns the data at each path, or nil if there is none.
func (f *fleet) readAll(s *vaultfleet.Server, paths []string) []any {
	data := make([]any, len(paths))
	_, err := measure.Load{Clients: 16, Count: len(paths)}.Run(f.ctx, func(ctx context.Context, _, i int) error {
		a, err := s.Ask(ctx, f.vault.Root, http.MethodGet, paths[i], nil)
		if err != nil {
			return err
		}
		if !a.OK() && a.Status != http.StatusNotFound {
			return fmt.Errorf("%s: status %d: %s", paths[i], a.Status, a.Text)
		}
		data[i] = a.Get("data")
		return nil
	})
	f.must(err)
	return data
}

// longLock outlasts the stalls of abandon, also on a busy machine.
const longLock = "-postgres-session-ttl=10s"

// abandon stalls the ring while a client sends a request to the active server and gives up, a number of times.
func (f *fleet) abandon(active *vaultfleet.Server, times int, path string, body object) {
	others := slices.Delete(slices.Clone(f.Members), f.index(active), f.index(active)+1)
	for _, m := range others {
		f.must(m.Freeze())
	}
	for range times {
		ctx, hangUp := context.WithTimeout(f.ctx, time.Second)
		_, err := active.Ask(ctx, f.vault.Root, http.MethodPost, path, body)
		hangUp()
		require.Error(f, err)
	}
	for _, m := range others {
		f.must(m.Thaw())
	}
}

// A client gives up on revoke-orphan, and repeats it. The server may report success without doing anything, but the
// token must end, and its child must not.
func TestHangUpOfRevokeOrphan(t *testing.T) { forEachStorage(t, 2, testHangUpOfRevokeOrphan, longLock) }

func testHangUpOfRevokeOrphan(f *fleet, s socketring.Storage) {
	old := f.active()
	parent := f.ok(old, http.MethodPost, "auth/token/create", object{"ttl": "1h"}).String("auth", "client_token")
	created, err := old.Must(f.ctx, parent, http.MethodPost, "auth/token/create", object{"ttl": "1h"})
	f.must(err)

	f.abandon(old, 1, "auth/token/revoke-orphan", object{"token": parent})
	f.ask(old, http.MethodPost, "auth/token/revoke-orphan", object{"token": parent})
	f.await("the end of the token", func(ctx context.Context) error {
		a, err := old.Ask(ctx, parent, http.MethodGet, "auth/token/lookup-self", nil)
		if err == nil && a.Status != http.StatusForbidden {
			return fmt.Errorf("the token's lookup has status %d", a.Status)
		}
		return err
	})
	f.await("the child's lookup", func(ctx context.Context) error {
		_, err := old.Must(ctx, created.String("auth", "client_token"), http.MethodGet, "auth/token/lookup-self", nil)
		return err
	})
	f.requireOneTermOn(s)
}

// requireOneTermOn requires that there has been no failover, if the storage never abandons a write.
func (f *fleet) requireOneTermOn(s socketring.Storage) {
	if s == socketring.Cockroach {
		awaitRenewals()
		require.Equal(f, 1, f.terms())
	}
}

// The ring stalls while a client creates a mount, gives up and tries again. On storage "postgresql" that may cost a
// failover, but it must not leave a duplicate, with which no server could take over.
func TestHangUpOfAMount(t *testing.T) { forEachStorage(t, 2, testHangUpOfAMount, longLock) }

func testHangUpOfAMount(f *fleet, s socketring.Storage) {
	old := f.active()
	f.abandon(old, 2, "sys/mounts/twice", object{"type": "kv"})
	f.await("the mount", func(ctx context.Context) error {
		_, _ = old.Ask(ctx, f.vault.Root, http.MethodPost, "sys/mounts/twice", object{"type": "kv"}) // It may exist.
		_, err := old.Must(ctx, f.vault.Root, http.MethodPost, "twice/secret", object{"n": 1})
		return err
	})
	f.requireOneTermOn(s)
	last := f.active()
	f.killActive(last)
	f.ok(f.active(last), http.MethodGet, "twice/secret", nil)
}
