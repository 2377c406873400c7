//go:build stock

package stock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

const readPolicy = `path "+/data/*" { capabilities = ["read"] }
path "+/+/data/*" { capabilities = ["read"] }
path "plain/*" { capabilities = ["read"] }`

func secret(value string) object { return object{"data": object{"v": value}} }

// TestOpenBesideALiveLease checks each promise of snapshot open, on a server with auto-unseal.
func TestOpenBesideALiveLease(t *testing.T) {
	u := startUndo(t)
	outside, audit := u.startOutside(), filepath.Join(u.dir, "audit.log")
	u.startWithAutoUnseal(outside.settings(audit))
	if product == "Vault" {
		u.do(http.MethodPost, "sys/audit/file", object{"type": "file", "options": object{"file_path": audit}})
	}
	u.do(http.MethodPost, "sys/policies/acl/reader", object{"policy": readPolicy})
	u.do(http.MethodPost, vaultfleet.KV+"/data/db", secret("old"))
	u.do(http.MethodPost, "sys/mounts/plain", object{"type": "kv"})
	u.do(http.MethodPost, "plain/db", object{"v": "old"})
	u.do(http.MethodPost, "sys/mounts/queue", object{"type": "rabbitmq"})
	u.do(http.MethodPost, "queue/config/connection", object{"connection_uri": outside.URL, "username": "u", "password": "p"})
	u.do(http.MethodPost, "queue/roles/app", object{"tags": "management"})
	u.do(http.MethodPost, "queue/config/lease", object{"ttl": "10s", "max_ttl": "1h"})
	versioned, plain, queue := u.uuidOf(vaultfleet.KV), u.uuidOf("plain"), u.uuidOf("queue")
	revokedBefore, revokedDuring := u.newToken("reader"), u.newToken("reader")
	member, formerMember := u.loginWithGroup("member", "reader"), u.loginWithGroup("former", "reader")

	// In the past, the lease has seconds left. Today, it has an hour.
	issued := time.Now()
	lease := u.do(http.MethodGet, "queue/creds/app", nil).String("lease_id")
	past := u.moment()
	u.do(http.MethodPost, "queue/config/lease", object{"ttl": "1h", "max_ttl": "1h"})
	u.do(http.MethodPost, "sys/leases/renew", object{"lease_id": lease})
	u.do(http.MethodDelete, vaultfleet.KV+"/metadata/db", nil)
	u.do(http.MethodDelete, "sys/mounts/plain", nil)
	u.do(http.MethodPost, "sys/rotate", nil)
	u.do(http.MethodPost, "auth/token/revoke", object{"token": revokedBefore})
	u.do(http.MethodDelete, "identity/group/name/former", nil)
	issuedSince := u.newToken("reader")
	u.awaitSaved()

	var log struct {
		Folders []struct{ Mount, Holds string }
	}
	require.NoError(t, json.Unmarshal([]byte(u.output("snapshot", "log", "-deleted", "-json")), &log))
	require.Contains(t, log.Folders, struct{ Mount, Holds string }{versioned, "kv version 2"})
	require.Contains(t, log.Folders, struct{ Mount, Holds string }{plain, ""})

	u.awaitPassed(issued.Add(10 * time.Second))
	calls := outside.calls()
	copied := u.open(past, "-mount", versioned)
	notices, err := os.ReadFile(copied.stderr)
	require.NoError(t, err)
	require.Contains(t, string(notices), "Keep the address to yourself")
	const path = vaultfleet.KV + "/data/db"
	for _, token := range []string{u.vault.Root, issuedSince, revokedDuring, member, u.newToken("reader")} {
		require.Contains(t, copied.require(http.StatusOK, token, http.MethodGet, path, nil), `"v":"old"`)
	}
	u.do(http.MethodPost, "auth/token/revoke", object{"token": revokedDuring})
	for _, token := range []string{revokedBefore, revokedDuring, formerMember, u.newToken("default")} {
		copied.require(http.StatusForbidden, token, http.MethodGet, path, nil)
	}
	copied.requireTodaysIdentities(member, path)
	u.do(http.MethodPost, "sys/policies/acl/reader", object{"policy": `path "plain/*" { capabilities = ["read"] }`})
	copied.require(http.StatusForbidden, issuedSince, http.MethodGet, path, nil)
	copied.require(http.StatusNotFound, u.vault.Root, http.MethodGet, "queue/roles/app", nil)
	require.Contains(t, copied.require(http.StatusMethodNotAllowed, u.vault.Root, http.MethodPost, path, secret("new")), "the real server")
	stranger := *copied
	stranger.address = copied.address[:strings.LastIndex(copied.address, "/")]
	require.Contains(t, stranger.require(http.StatusForbidden, u.vault.Root, http.MethodGet, path, nil), "the full address")
	copied.interrupt()

	// A deleted mount opens too. Whatever is done to that server, the real one does not notice.
	deleted := u.open(past, "-mount", plain[:8], "-allow-writes")
	require.Contains(t, deleted.require(http.StatusOK, issuedSince, http.MethodGet, "plain/db", nil), `"v":"old"`)
	deleted.require(http.StatusNoContent, u.vault.Root, http.MethodPost, "sys/leases/revoke-prefix/queue", nil)
	deleted.require(http.StatusNoContent, u.vault.Root, http.MethodPost, "auth/token/revoke", object{"token": issuedSince})
	deleted.require(http.StatusNoContent, u.vault.Root, http.MethodPost, "sys/policies/acl/only-there", object{"policy": readPolicy})
	deleted.kill()
	u.do(http.MethodPost, "auth/token/lookup", object{"token": issuedSince})
	u.do(http.MethodPost, "sys/leases/lookup", object{"lease_id": lease})
	require.NotContains(t, u.output("kv", "list", "sys/policy/"), "only-there")

	require.Contains(t, u.refusal(past, "-mount", queue), "add -any-engine")
	require.Contains(t, u.refusal(past, "-mount", u.uuidOf("identity"), "-any-engine"), "identity engine")
	require.Contains(t, u.refusal(past, "-mount", "00000000"), "snapshot log")
	require.Equal(t, calls, outside.calls(), "a throw-away server has called another system")
	require.Equal(t, 1, u.terms())
	recorded, err := os.ReadFile(audit)
	require.NoError(t, err)
	require.Contains(t, string(recorded), "only-there", "the audit log lacks the requests to a throw-away server")
	if product == "OpenBao" {
		u.openInNamespaces()
		u.openBelowOwnSeal()
	}
}

// TestTwoSecretsComeBack follows docs/undo.md under load, on a server with unseal keys.
func TestTwoSecretsComeBack(t *testing.T) {
	u := startUndo(t)
	u.fleet = u.startFleet(u.members()[:1])
	path := func(name string) string { return vaultfleet.KV + "/data/" + name }
	u.do(http.MethodPost, path("deleted"), secret("old"))
	u.do(http.MethodPost, path("overwritten"), object{"data": object{"v": "old", "data": "a field that the copy could select"}})
	u.underLoad(func(*vaultfleet.Load) {
		earlier := u.moment()
		u.do(http.MethodDelete, vaultfleet.KV+"/metadata/deleted", nil)
		u.do(http.MethodPost, path("overwritten"), secret("wrong"))
		u.awaitSaved()

		type folder struct {
			Mount   string
			Changes []struct{ After time.Time }
		}
		var log struct{ Folders []folder }
		require.NoError(t, json.Unmarshal([]byte(u.output("snapshot", "log", "-deleted", "-json")), &log))
		log.Folders = slices.DeleteFunc(log.Folders, func(f folder) bool { return f.Mount == "" }) // The server deletes its own keys too.
		require.Len(t, log.Folders, 1)
		copied := u.open(log.Folders[0].Changes[0].After, "-mount", log.Folders[0].Mount)
		copied.unseal()
		u.do(http.MethodPost, "sys/rotate", nil)
		copied.require(http.StatusOK, u.newToken("default"), http.MethodGet, "auth/token/lookup-self", nil)
		u.rekey()
		copied.require(http.StatusOK, u.newToken("default"), http.MethodGet, "auth/token/lookup-self", nil)
		// Vault deletes a secret's versions before its metadata, and a point can fall between them.
		if _, text := copied.send(u.vault.Root, http.MethodGet, path("deleted"), nil); strings.Contains(text, "could not find version data") {
			copied.interrupt()
			copied = u.open(earlier, "-mount", log.Folders[0].Mount)
			copied.unseal()
		}
		for _, name := range []string{"deleted", "overwritten"} {
			u.shell(strings.NewReplacer("MOUNT", vaultfleet.KV, "NAME", name).Replace(copied.advice()))
			require.Equal(t, "old", u.do(http.MethodGet, path(name), nil).String("data", "data", "v"))
		}
		copied.interrupt()
	})
	// Each writer reads its counter before that exists, and is stopped in a round of at most four requests.
	require.LessOrEqual(t, u.reports[0].Asked-u.reports[0].Answered, writers*(1+4), "requests have failed")
	require.Equal(t, 1, u.terms())
	u.verify()
}

// requireTodaysIdentities changes the rights of a token from loginWithGroup at the real server, and reads a path with it.
func (c *throwaway) requireTodaysIdentities(member, path string) {
	entity := "identity/entity/id/" + c.do(http.MethodPost, "auth/token/lookup", object{"token": member}).String("data", "entity_id")
	c.do(http.MethodPost, entity, object{"disabled": true})
	c.require(http.StatusForbidden, member, http.MethodGet, path, nil)
	c.do(http.MethodPost, "sys/rotate", nil)
	c.do(http.MethodPost, entity, object{"disabled": false})
	c.require(http.StatusOK, member, http.MethodGet, path, nil)
	c.do(http.MethodPost, "sys/policies/acl/nothing", object{"policy": `path "+/data/*" { capabilities = ["deny"] }`})
	c.do(http.MethodPost, "identity/group/name/member", object{"policies": []string{"reader", "nothing"}})
	c.require(http.StatusForbidden, member, http.MethodGet, path, nil)
}

// openInNamespaces checks snapshot open in a namespace that still exists, and in one that has been deleted.
func (u *undo) openInNamespaces() {
	uuids := map[string]string{}
	for _, namespace := range []string{"kept", "deleted"} {
		u.do(http.MethodPost, "sys/namespaces/"+namespace, nil)
		u.do(http.MethodPost, namespace+"/sys/mounts/kv", object{"type": "kv"})
		u.do(http.MethodPost, namespace+"/kv/db", object{"v": "old"})
		uuids[namespace] = u.do(http.MethodGet, namespace+"/sys/mounts", nil).String("data", "kv/", "uuid")
	}
	u.do(http.MethodPost, "kept/sys/policies/acl/reader", object{"policy": `path "kv/*" { capabilities = ["read"] }`})
	newToken := func(namespace string) string {
		return u.do(http.MethodPost, namespace+"/auth/token/create", object{"policies": []string{"reader"}, "ttl": "1h"}).String("auth", "client_token")
	}
	valid, revoked, ofDeleted := newToken("kept"), newToken("kept"), newToken("deleted")
	past := u.moment()
	u.do(http.MethodDelete, "kept/kv/db", nil)
	u.do(http.MethodPost, "kept/auth/token/revoke", object{"token": revoked})
	u.do(http.MethodPost, "sys/namespaces/later", nil)
	u.do(http.MethodDelete, "sys/namespaces/deleted", nil)
	u.awaitGone("sys/namespaces/deleted")

	kept := u.open(past, "-mount", uuids["kept"])
	require.Contains(u, kept.require(http.StatusOK, valid, http.MethodGet, "kept/kv/db", nil), `"v":"old"`)
	kept.require(http.StatusForbidden, revoked, http.MethodGet, "kept/kv/db", nil)
	kept.interrupt()
	deleted := u.open(past, "-mount", uuids["deleted"])
	require.Contains(u, deleted.require(http.StatusOK, u.vault.Root, http.MethodGet, "deleted/kv/db", nil), `"v":"old"`)
	deleted.require(http.StatusForbidden, ofDeleted, http.MethodGet, "deleted/auth/token/lookup-self", nil)
	deleted.interrupt()
}

// openBelowOwnSeal types what snapshot open prints for the child of a namespace with its own seal.
func (u *undo) openBelowOwnSeal() {
	var created struct {
		Data struct {
			Keys []string `json:"key_shares"`
		}
	}
	answer := u.do(http.MethodPost, "sys/namespaces/tenant", object{"seal": "seal \"shamir\" {\nshares = 1\nthreshold = 1\n}"})
	u.must(json.Unmarshal([]byte(answer.Text), &created))
	key := created.Data.Keys[0]
	u.do(http.MethodPost, "sys/namespaces/tenant/unseal", object{"key": key})
	u.do(http.MethodPost, "tenant/sys/namespaces/team", nil)
	u.do(http.MethodPost, "tenant/team/sys/mounts/kv", object{"type": "kv", "options": object{"version": "2"}})
	const path = "tenant/team/kv/data/db"
	u.await("the mount", func(context.Context) error {
		a := u.ask(u.vault.Servers[0], http.MethodPost, path, secret("old"))
		if a.Status != http.StatusOK {
			return errors.New(a.Text)
		}
		return nil
	})
	uuid, past := u.do(http.MethodGet, "tenant/team/sys/mounts", nil).String("data", "kv/", "uuid"), u.moment()
	u.do(http.MethodDelete, "tenant/team/kv/metadata/db", nil)

	copied := u.open(past, "-mount", uuid)
	typed := strings.NewReplacer("=NS1/NS2", "=tenant/team", " NS1", " tenant", "MOUNT", "kv", "NAME", "db")
	u.shell(typed.Replace(copied.printed("namespace unseal ")) + " " + key)
	u.do(http.MethodPost, "sys/policies/acl/reloaded", object{"policy": readPolicy}) // That makes the server forget the child.
	u.shell(typed.Replace(copied.advice()))
	require.Equal(u, "old", u.do(http.MethodGet, path, nil).String("data", "data", "v"))
	copied.interrupt()
	notices, err := os.ReadFile(copied.stderr)
	u.must(err)
	require.NotContains(u, string(notices), "ERROR")
}

// rekey replaces the unseal keys with a single one.
func (u *undo) rekey() {
	route := map[string]string{"Vault": "sys/rekey", "OpenBao": "sys/rotate/root"}[product]
	type progress struct {
		Nonce string
		Keys  []string
	}
	send := func(step string, body object) progress {
		var answer struct {
			progress
			Data *progress
		}
		u.must(json.Unmarshal([]byte(u.do(http.MethodPut, route+step, body).Text), &answer))
		return *cmp.Or(answer.Data, &answer.progress)
	}
	p := send("/init", object{"secret_shares": 1, "secret_threshold": 1})
	for i := 0; len(p.Keys) == 0; i++ {
		p = send("/update", object{"key": u.vault.Keys[i], "nonce": p.Nonce})
	}
	u.vault.Keys = p.Keys
}

func (u *undo) newToken(policy string) string {
	return u.do(http.MethodPost, "auth/token/create", object{"policies": []string{policy}, "ttl": "1h"}).String("auth", "client_token")
}

// loginWithGroup returns a token that has a policy only through the group with that name.
func (u *undo) loginWithGroup(name, policy string) string {
	u.do(http.MethodPost, "sys/auth/"+name, object{"type": "userpass"})
	u.do(http.MethodPost, fmt.Sprintf("auth/%s/users/u", name), object{"password": "p"})
	login := u.do(http.MethodPost, fmt.Sprintf("auth/%s/login/u", name), object{"password": "p"})
	u.do(http.MethodPost, "identity/group/name/"+name, object{
		"policies": []string{policy}, "member_entity_ids": []string{login.String("auth", "entity_id")},
	})
	return login.String("auth", "client_token")
}
