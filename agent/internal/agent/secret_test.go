package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// testSecret returns a secret that depends only on b.
func testSecret(b byte) string {
	sum := sha256.Sum256([]byte{b})
	return base64.StdEncoding.EncodeToString(sum[:])
}

func merged(all ...map[string]string) map[string]string {
	values := map[string]string{}
	for _, one := range all {
		maps.Copy(values, one)
	}
	return values
}

func withSecret(entries ...string) map[string]string {
	return map[string]string{"secret": strings.Join(entries, ",")}
}

// sharedCertificate returns the settings for a gossip key, and for a member's certificate that names no machine.
func sharedCertificate(t *testing.T) map[string]string {
	i := newIssuer(t)
	cert, key, err := i.Sign(pki.Request{Name: "node", Until: time.Now().Add(time.Hour)})
	require.NoError(t, err)
	i.writeFile(t, "cert.pem", cert)
	i.writeFile(t, "key.pem", key)
	return i.settings("gossip_key", key32)
}

// securedRing is a ring of three members that get new ports whenever they restart.
type securedRing struct {
	t       *testing.T
	dir     string
	host    string
	log     hclog.Logger
	members [3]*Node
	writes  int
}

func newSecuredRing(t *testing.T, host string, credentials map[string]string) *securedRing {
	r := &securedRing{t: t, dir: t.TempDir(), host: host}
	out, err := os.Create(filepath.Join(r.dir, "log"))
	require.NoError(t, err)
	r.log = hclog.New(&hclog.LoggerOptions{Output: out, Level: hclog.Trace})
	t.Cleanup(func() {
		for i := range r.members {
			r.stop(i)
		}
		out.Close()
	})
	for i := range r.members {
		r.start(i, credentials)
	}
	r.awaitHealth()
	return r
}

func (r *securedRing) running() []*Node {
	return slices.DeleteFunc(slices.Clone(r.members[:]), func(n *Node) bool { return n == nil })
}

// settings returns those of a node that has the running members as its seeds.
func (r *securedRing) settings(credentials map[string]string) map[string]string {
	values := merged(credentials, map[string]string{"gossip_addr": r.host + ":0", "mesh_addr": r.host + ":0"})
	var seeds []string
	for _, n := range r.running() {
		seeds = append(seeds, n.Health().GossipAddr)
	}
	if seeds != nil {
		values["seeds"] = strings.Join(seeds, ",")
	}
	return values
}

func (r *securedRing) start(i int, credentials map[string]string) {
	name := fmt.Sprint("member-", i)
	own := map[string]string{"name": name, "data_dir": filepath.Join(r.dir, name), "expect": "3", "leave_on_stop": "false"}
	n, err := OpenForHost(r.t.Context(), merged(r.settings(credentials), own), nil, Embedded, r.log, "test")
	require.NoError(r.t, err)
	r.members[i] = n
}

func (r *securedRing) stop(i int) {
	if r.members[i] != nil {
		require.NoError(r.t, r.members[i].Close())
		r.members[i] = nil
	}
}

// awaitHealth waits until every member reaches both others directly, by gossip and on the mesh.
func (r *securedRing) awaitHealth() {
	r.t.Helper()
	require.EventuallyWithT(r.t, func(c *assert.CollectT) {
		for _, n := range r.members {
			s := n.Health()
			require.True(c, s.Ready(), s.NotReady)
			require.Equal(c, 3, s.Alive)
			require.GreaterOrEqual(c, s.PeersConnected, 2)
			require.Nil(c, s.Unhealthy)
		}
	}, time.Minute, 20*time.Millisecond)
}

func (r *securedRing) write(n *Node) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	_, err := n.Put(ctx, fmt.Sprint(r.writes), []byte("value"), backend.PutOptions{})
	require.NoError(r.t, err)
	r.writes++
}

// roll restarts one member at a time with other credentials. The remaining two must form a quorum meanwhile.
func (r *securedRing) roll(credentials ...map[string]string) {
	r.t.Helper()
	for i := range r.members {
		r.stop(i)
		for _, n := range r.running() {
			r.write(n)
		}
		r.start(i, merged(credentials...))
		r.awaitHealth()
	}
}

// requireAdmitted reads all keys through a client node.
func (r *securedRing) requireAdmitted(credentials map[string]string) {
	r.t.Helper()
	client, err := OpenForHost(r.t.Context(), r.settings(credentials), nil, Embedded, r.log, "test")
	require.NoError(r.t, err)
	defer client.Close()
	r.write(client)
	listed, err := client.List(r.t.Context(), backend.ListQuery{})
	require.NoError(r.t, err)
	require.Len(r.t, listed.Names(), r.writes)
}

// requireShutOut checks both gossip and the mesh, which a node could dial without gossip.
func (r *securedRing) requireShutOut(credentials map[string]string) {
	r.t.Helper()
	client, err := OpenForHost(r.t.Context(), r.settings(credentials), nil, Embedded, r.log, "test")
	require.NoError(r.t, err)
	defer client.Close()
	awaitKind(r.t, client, problem.GossipKeyMismatch, true)

	config := mustLoad(r.t, Embedded, withStorage(credentials)).node.TLS
	config.InsecureSkipVerify = true // The member must be the one that refuses.
	for _, n := range r.members {
		conn, err := tls.Dial("tcp", n.Health().MeshAddr, config)
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		require.ErrorContains(r.t, err, "remote error: tls: ")
	}
}

// requireHidden checks that neither the log, the status nor any file has a secret.
func (r *securedRing) requireHidden(secrets ...string) {
	r.t.Helper()
	var all bytes.Buffer
	for i, n := range r.members {
		require.NoError(r.t, json.NewEncoder(&all).Encode(n.Health()))
		r.stop(i)
	}
	require.NoError(r.t, filepath.WalkDir(r.dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		all.Write(text)
		return err
	}))
	for _, secret := range secrets {
		require.False(r.t, bytes.Contains(all.Bytes(), []byte(secret[:40])))
	}
}

func TestSecretRotation(t *testing.T) {
	old, next := testSecret(1), testSecret(2)
	r := newSecuredRing(t, "127.0.0.2", withSecret(old))
	r.requireAdmitted(withSecret(old))
	r.requireShutOut(withSecret(next))
	r.roll(withSecret(old, next))
	r.roll(withSecret(next, old))
	r.roll(withSecret(next))
	r.requireShutOut(withSecret(old))
	r.requireAdmitted(withSecret(next))
	r.requireHidden(old, next)
}

func TestChangeBetweenCertificatesAndSecret(t *testing.T) {
	unnamed := newIssuer(t)
	unnamed.issue(t, 7, year, nil)
	for host, certificates := range map[string]map[string]string{
		"127.0.0.3": sharedCertificate(t),
		"127.0.0.1": unnamed.settings("gossip_key", key32),
	} {
		t.Run(host, func(t *testing.T) {
			t.Parallel()
			secret := testSecret(1)
			r := newSecuredRing(t, host, certificates)
			r.roll(certificates, withSecret("certificates", secret))
			r.roll(certificates, withSecret(secret, "certificates"))
			r.roll(withSecret(secret))
			r.requireShutOut(certificates)
			r.requireAdmitted(withSecret(secret))

			r.roll(certificates, withSecret(secret, "certificates"))
			r.roll(certificates, withSecret("certificates", secret))
			r.roll(certificates)
			r.requireShutOut(withSecret(secret))
			r.requireAdmitted(certificates)
		})
	}
}

func TestOneCertificateServesAnyAddress(t *testing.T) {
	r := newSecuredRing(t, "127.0.0.4", sharedCertificate(t))
	r.write(r.members[0])
	require.Nil(t, r.members[0].Health().Problems)
}

// A secret in the list must not let a certificate bypass the checks of the files.
func TestRevocationAppliesBesideSecret(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	stolen := i.signPair(t, pki.Request{})
	list, err := i.Revoke(stolen.Leaf)
	require.NoError(t, err)
	i.writeFile(t, "ca.pem", i.readFile(t, "ca.pem"), list)
	n := openEmbedded(t, i.settings("gossip_key", key32, "secret", testSecret(1)+",certificates"))

	conn, err := tls.Dial("tcp", n.Health().MeshAddr, &tls.Config{InsecureSkipVerify: true})
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.ReadAll(conn)
	require.ErrorContains(t, err, "certificate required")

	c := mustLoad(t, Embedded, i.settings("memory", "true", "gossip_key", key32, "secret", testSecret(1)+",certificates"))
	require.ErrorContains(t, c.node.Trusts([][]*x509.Certificate{{stolen.Leaf, i.Cert}}), "is revoked")
}

func TestInvalidSecrets(t *testing.T) {
	secret, certificates := testSecret(1), sharedCertificate(t)
	const malformed = "characters, hidden); expected the output of chord-plugin keygen"
	for _, test := range []struct {
		values map[string]string
		want   string
	}{
		{withSecret(""), malformed},
		{withSecret(secret[:40]), malformed},
		{withSecret(secret, ""), "entry 2 is empty; supply it, or remove its comma"},
		{withSecret(secret, secret[:43]), "entry 2: not 32 bytes in base64"},
		{withSecret(strings.Repeat("A", 43) + "="), "entry 1: not random"},
		{withSecret(secret + " " + secret), malformed},
		{withSecret(secret, secret, secret, secret, secret), malformed},
		{merged(certificates, withSecret("certificates")), malformed},
		{withSecret(secret, "certificates"), "requires gossip_key, tls_ca"},
		{merged(certificates, withSecret(secret)), `restart all nodes with secret = "certificates,SECRET"`},
		{merged(withSecret(secret), map[string]string{"gossip_key": key32}), "but gossip_key is set"},
		{merged(certificates, withSecret("certificates", key32)), "secret: is also in gossip_key"},
		{merged(certificates, withSecret("certificates", key32[:30]+"\r"+key32[30:])), "secret: is also in gossip_key"},
	} {
		_, err := Load(fromHost(test.values), nil, Standalone)
		require.ErrorContains(t, err, test.want)
		require.NotContains(t, errors.Unwrap(err).Error(), secret[:40], "even without redaction")
	}
}

func TestSecretsAsPeopleSaveThem(t *testing.T) {
	keys := func(text string) [][]byte {
		text = strings.NewReplacer("A", testSecret(1), "B", testSecret(2)).Replace(text)
		return mustLoad(t, Standalone, withSecret(text)).node.GossipKeys
	}
	for _, text := range []string{"\ufeffA,\ufeffB\r\n", `"A,B"`, `'A', 'B'`, "A\nB\n", "A\r\n\r\n\ufeffB", "A,\n  B"} {
		require.Equal(t, keys("A,B"), keys(text), text)
	}
}

func TestUnfinishedRotationIsAWarning(t *testing.T) {
	old, next, certificates := testSecret(1), testSecret(2), sharedCertificate(t)
	awaitKind(t, openEmbedded(t, withSecret(old, next)), problem.RotationUnfinished, true)

	warning := func(values ...map[string]string) string {
		return messages(mustLoad(t, Standalone, merged(values...)).diagnoseRotation())
	}
	require.NotEqual(t, warning(withSecret(old, next)), warning(withSecret(next, old)), "the rounds can be told apart")
	require.Regexp(t, "presents certificates and also accepts secret [0-9a-f]{6},", warning(certificates, withSecret("certificates", next)))
	require.Contains(t, warning(certificates, map[string]string{"gossip_key": old + ",\ufeff" + next}), "accepts 2 gossip keys")
	require.Empty(t, warning(withSecret(next)))
	require.Empty(t, warning(certificates))
}
