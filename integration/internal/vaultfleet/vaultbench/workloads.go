package vaultbench

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// valueSize is the size of a secret in bytes.
	valueSize = 256
	// listSize is the number of secrets in the folder that is listed.
	listSize = 200
	// keptVersions is how many versions of a secret kv version 2 keeps. Later writes also delete one.
	keptVersions = 10
)

// workload is a request that the clients repeat.
type workload struct {
	name string
	// oneClient overrides Config.Clients.
	oneClient bool
	// prepare runs once, before the first round. do sends one request.
	prepare, do func(*system, context.Context) error
}

var allWorkloads = []workload{
	{name: "serial-writes", oneClient: true, prepare: (*system).fill, do: (*system).write},
	{name: "writes", prepare: (*system).fill, do: (*system).write},
	{name: "busy-writes", prepare: (*system).prepareBusy, do: (*system).writeBusy},
	{name: "reads", prepare: (*system).fill, do: (*system).read},
	{name: "spread-reads", prepare: (*system).prepareSpread, do: (*system).readAnywhere},
	{name: "encryptions", prepare: (*system).prepareTransit, do: (*system).encrypt},
	{name: "v1-writes", prepare: (*system).prepareV1, do: (*system).writeV1},
	{name: "certificates", prepare: (*system).preparePKI, do: (*system).issue},
	{name: "serial-logins", oneClient: true, prepare: (*system).prepareAppRole, do: (*system).login},
	{name: "logins", prepare: (*system).prepareAppRole, do: (*system).login},
	{name: "lists", oneClient: true, prepare: (*system).prepareList, do: (*system).list},
}

// randomSecret returns a secret as a JSON object.
func randomSecret() string {
	return `{"password":"` + strings.Repeat(string(rune('a'+rand.IntN(26))), valueSize) + `"}`
}

// configure sends a JSON body with the root token.
func (s *system) configure(ctx context.Context, path, body string) error {
	return s.request(ctx, s.Root, http.MethodPost, path, []byte(body))
}

// post sends a JSON body with the application's token.
func (s *system) post(ctx context.Context, path, body string) error {
	return s.request(ctx, s.token, http.MethodPost, path, []byte(body))
}

// put writes the nth secret of a folder in kv version 2.
func (s *system) put(ctx context.Context, folder string, n int) error {
	return s.post(ctx, fmt.Sprintf("%s/data/%s/%d", vaultfleet.KV, folder, n), `{"data":`+randomSecret()+`}`)
}

// putAll writes the first count secrets of a folder.
func (s *system) putAll(ctx context.Context, folder string, count int) error {
	load := measure.Load{Clients: s.cfg.Clients, Count: count}
	_, err := load.Run(ctx, func(ctx context.Context, _, n int) error { return s.put(ctx, folder, n) })
	return err
}

// fill writes the secrets that write and read choose from, unless another workload already has.
func (s *system) fill(ctx context.Context) error {
	if s.filled {
		return nil
	}
	s.filled = true
	return s.putAll(ctx, "bench", s.cfg.Secrets)
}

func (s *system) write(ctx context.Context) error {
	return s.put(ctx, "bench", rand.IntN(s.cfg.Secrets))
}

func (s *system) read(ctx context.Context) error {
	return s.readAt(ctx, s.active, rand.IntN(s.cfg.Secrets))
}

func (s *system) readAt(ctx context.Context, server *vaultfleet.Server, n int) error {
	return s.requestAt(ctx, server, s.token, http.MethodGet, fmt.Sprintf("%s/data/bench/%d", vaultfleet.KV, n), nil)
}

// prepareSpread waits until each server has the last secret. A standby on Raft storage can lag behind.
func (s *system) prepareSpread(ctx context.Context) error {
	if err := s.fill(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, vaultfleet.DefaultPatience)
	defer cancel()
	for _, server := range s.Servers {
		read := func(ctx context.Context) error { return s.readAt(ctx, server, s.cfg.Secrets-1) }
		if err := process.Wait(ctx, "a server to have all secrets", read); err != nil {
			return err
		}
	}
	return nil
}

// readAnywhere reads at a random server, as behind a load balancer.
func (s *system) readAnywhere(ctx context.Context) error {
	return s.readAt(ctx, s.Servers[rand.IntN(servers)], rand.IntN(s.cfg.Secrets))
}

// prepareBusy fills the busy secret's history, so that every measured write also deletes a version.
func (s *system) prepareBusy(ctx context.Context) error {
	for range keptVersions {
		if err := s.writeBusy(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *system) writeBusy(ctx context.Context) error { return s.put(ctx, "busy", 0) }

func (s *system) prepareTransit(ctx context.Context) error {
	if err := s.configure(ctx, "sys/mounts/transit", `{"type":"transit"}`); err != nil {
		return err
	}
	return s.configure(ctx, "transit/keys/bench", `{}`)
}

func (s *system) encrypt(ctx context.Context) error {
	plaintext := base64.StdEncoding.EncodeToString([]byte(randomSecret()))
	return s.post(ctx, "transit/encrypt/bench", `{"plaintext":"`+plaintext+`"}`)
}

func (s *system) prepareV1(ctx context.Context) error {
	return s.configure(ctx, "sys/mounts/kv1", `{"type":"kv","options":{"version":"1"}}`)
}

func (s *system) writeV1(ctx context.Context) error {
	return s.post(ctx, fmt.Sprint("kv1/bench/", rand.IntN(s.cfg.Secrets)), randomSecret())
}

// preparePKI creates a CA and a role with EC keys. With RSA keys, key generation would hide the storage.
func (s *system) preparePKI(ctx context.Context) error {
	if err := s.configure(ctx, "sys/mounts/pki", `{"type":"pki"}`); err != nil {
		return err
	}
	if err := s.configure(ctx, "pki/root/generate/internal", `{"common_name":"bench","key_type":"ec","key_bits":256,"ttl":"720h"}`); err != nil {
		return err
	}
	return s.configure(ctx, "pki/roles/bench", `{"allow_any_name":true,"key_type":"ec","key_bits":256,"ttl":"24h"}`)
}

func (s *system) issue(ctx context.Context) error {
	return s.post(ctx, "pki/issue/bench", `{"common_name":"bench.example.com"}`)
}

// prepareAppRole creates a role whose tokens outlive the run, so that no revocations disturb it.
func (s *system) prepareAppRole(ctx context.Context) error {
	const role = "auth/approle/role/bench"
	if s.credentials != nil { // another workload has created it
		return nil
	}
	if err := s.configure(ctx, "sys/auth/approle", `{"type":"approle"}`); err != nil {
		return err
	}
	if err := s.configure(ctx, role, `{"token_ttl":"24h"}`); err != nil {
		return err
	}
	id, err := s.active.Must(ctx, s.Root, http.MethodGet, role+"/role-id", nil)
	if err != nil {
		return err
	}
	secret, err := s.active.Must(ctx, s.Root, http.MethodPost, role+"/secret-id", nil)
	if err != nil {
		return err
	}
	s.credentials, err = json.Marshal(map[string]string{"role_id": id.String("data", "role_id"), "secret_id": secret.String("data", "secret_id")})
	if err != nil {
		return err
	}
	return s.login(ctx) // the first login also creates the entity
}

func (s *system) login(ctx context.Context) error {
	return s.request(ctx, "", http.MethodPost, "auth/approle/login", s.credentials)
}

func (s *system) prepareList(ctx context.Context) error { return s.putAll(ctx, "listed", listSize) }

func (s *system) list(ctx context.Context) error {
	return s.request(ctx, s.token, "LIST", vaultfleet.KV+"/metadata/listed", nil)
}
