package agent

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	testToken = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
	testPEM   = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----"
)

// A syntax error never echoes the adjacent value, whatever its shape.
func TestSyntaxErrorsShowNoValue(t *testing.T) {
	const secret = "correcthorsebatterystaple"
	for _, form := range []string{
		`{"recovery_token": %s}`, `{"recovery_token": "%s`, `{"recovery_token" "%s"}`, `{"recovery_token": {"%s": 1, "%[1]s": 2}}`,
		`recovery_token = %s`, `recovery_token = "${%s}"`, `recovery_token = "%%{%s}"`, `recovery_token = %s()`,
		`recovery_token "%s"`, `%s {}`, `gossip_key = [%s]`, `gossip_key = {}.%s`, `recovery_token = <<%s`,
	} {
		_, err := Load(fromFlags(map[string]string{"config": writeConfig(t, fmt.Sprintf(form, secret))}), nil, Standalone)
		require.ErrorContains(t, err, "agent.hcl:1", form)
		require.NotContains(t, err.Error(), secret, form)
	}
}

// No setting echoes a secret that was given to it by mistake.
func TestMisplacedSecretsAreHidden(t *testing.T) {
	t.Chdir(t.TempDir())
	encoded := base64.StdEncoding.EncodeToString([]byte(testPEM))
	for value, secret := range map[string]string{
		testToken: testToken, key32: key32[:40], key32[:32]: key32[:32], "a\r" + key32: key32[:40], "x CHORD_GOSSIP_KEY=" + key32: key32[:40],
		testPEM: "c2VjcmV0", strings.ReplaceAll(testPEM, "\n", " "): "c2VjcmV0", encoded: encoded[20:],
	} {
		for _, s := range Settings {
			values := map[string]string{"memory": "true", s.Key: value}
			if strings.HasPrefix(s.Key, "tls_") {
				values["tls_ca"], values["tls_cert"], values["tls_key"] = value, value, value
			}
			if _, err := Load(fromFlags(values), nil, Standalone); err != nil {
				require.NotContains(t, err.Error(), secret, s.Key)
			}
		}
	}
}

func TestRedactKeepsOrdinaryText(t *testing.T) {
	for _, text := range []string{
		"open /var/lib/pods/" + testToken + "/key.pem: no such file",
		`it is "/var/lib/chord/data/member1/keys"`,
		// These have the length of a key, and as many capital letters.
		"plugin /opt/HashiCorp/VaultPlugins/ChordPlugin0500 is a directory",
		"open /Users/Shared/ChordRing/DataDir1: permission denied",
		"CHORD_DEAD_MEMBER_REAP_AFTER=1 http://127.0.0.1:8500",
	} {
		require.Equal(t, text, Redact(text))
	}
	require.Equal(t, `"https://[hidden]@host"`, Redact(`"https://user:word@host"`))
}

// A failed template leaves a file without settings. That must not start an in-memory ring.
func TestEmptyFileStartsNoRingInMemory(t *testing.T) {
	for _, text := range []string{"", "\n \n", "\ufeff", "# data_dir = \"/x\"\n", "{}", `{"data_dir": null}`} {
		file := writeConfig(t, text)
		_, err := Load(fromFlags(map[string]string{"config": file}), nil, Standalone)
		require.ErrorContains(t, err, file+" has no settings", text)
		_, err = Load(fromFlags(map[string]string{"config": file}), []string{"CHORD_DATA_DIR=" + t.TempDir()}, Standalone)
		require.NoError(t, err, "the settings come from elsewhere")
	}
	file := writeConfig(t, `name = "a"`)
	c, err := Load(fromFlags(map[string]string{"config": file}), nil, Standalone)
	require.NoError(t, err)
	require.Contains(t, c.memoryWarning(), file)
}
