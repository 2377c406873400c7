package throwaway

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/hcl"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

const (
	serverHCL = `# seal "comment" {}
storage "raft" { path = "/data" }
listener "tcp" { address = "0.0.0.0:8200" }
service_registration "consul" {}
telemetry { statsd_address = "127.0.0.1:8125" }
plugin "kms" "hsm" { command = "hsm" }
seal "transit" {
  token = "a}b\"c" # the seal's own
}
cloud = { client_id = "a" }
unsafe_cross_namespace_identity = true
setting_of_a_later_release = ["a"]
plugin_directory = "/plugins"
plugin_auto_download = true
cluster_addr = "https://10.0.0.1:8201"
pid_file = "/run/vault.pid"
log_file = "/vault.log"
audit "file" "main" { options { file_path = "/audit.log" } }
`
	serverJSON = `{"storage": {"raft": {}}, "service_registration": [ {"consul": {}}], "seal": {"transit": {"token": "a}b\"c"}},
"unsafe_cross_namespace_identity": true, "setting_of_a_later_release": ["a"], "plugin_directory": "/plugins",
"plugin_auto_download": true, "cluster_addr": "https://10.0.0.1:8201", "PID_file": "/run/vault.pid", "log_file": "/vault.log",
"plugin": {"kms": {"hsm": {"command": "hsm"}}}, "audit": {"file": {"main": {"description": "d"}}}}`
)

func TestSettingsThatReachOutsideAreLeftOut(t *testing.T) {
	for name, text := range map[string]string{"vault.hcl": serverHCL, "vault.json": serverJSON} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "vault.env"), []byte("VAULT_TOKEN='"), 0o600))
		for _, withAudit := range []bool{true, false} {
			excerpts, err := (&Server{Dir: dir, Configs: []string{"."}}).excerpts(withAudit)
			require.NoError(t, err)
			require.Len(t, excerpts, 1)
			var taken map[string]any
			require.NoError(t, hcl.Decode(&taken, string(excerpts[0])))
			require.Equal(t, withAudit, taken["audit"] != nil)
			delete(taken, "audit")
			type blocks = []map[string]any
			require.Equal(t, map[string]any{
				"seal":   blocks{{"transit": blocks{{"token": `a}b"c`}}}},
				"plugin": blocks{{"kms": blocks{{"hsm": blocks{{"command": "hsm"}}}}}},

				"unsafe_cross_namespace_identity": true, "setting_of_a_later_release": []any{"a"}, "plugin_directory": "/plugins",
			}, taken, name)
		}
	}
}

func TestMalformedConfigurationIsAnError(t *testing.T) {
	for _, text := range []string{`seal "transit" {`, `{"seal": `, `"\700" {}`} {
		_, err := excerptOf([]byte(text), true)
		require.Error(t, err, text)
	}
}

func TestNoVariableLeadsToTheRealStorage(t *testing.T) {
	s := &Server{Environ: []string{
		"VAULT_PG_CONNECTION_URL=host=/run", "BAO_PG_CONNECTION_URL=host=/run", "PGHOST=/run", "VAULT_API_ADDR=a", "BAO_CLUSTER_ADDR=a",
		"NOTIFY_SOCKET=/run/notify", "VAULT_TOKEN=seal", "AWS_REGION=eu-west-1",
	}}
	require.Equal(t, []string{"VAULT_TOKEN=seal", "AWS_REGION=eu-west-1", "VAULT_DISABLE_MLOCK=true"}, s.environ())
}

func TestRunningServerIsUnderstood(t *testing.T) {
	args := []string{"vault", "server", "-config=a.hcl", "--config", "b", "-log-level", "info", "-config"}
	require.Equal(t, []string{"a.hcl", "b"}, configArguments(args))
	account, err := accountIn("Name:\tvault\nUid:\t0\t998\t998\t998\nGid:\t0\t997\t997\t997\nGroups:\t4 997 \n")
	require.NoError(t, err)
	require.Equal(t, &Account{UID: 998, GID: 997, Groups: []uint32{4, 997}}, account)
}

func TestSavedConfiguration(t *testing.T) {
	for _, text := range []string{"seal \"transit\" {\n  key_name = \"größe\"\n}\n", `{"seal": {"transit": {"key_name": "größe"}}}` + "\n"} {
		want, err := excerptOf([]byte(text), true)
		require.NoError(t, err)
		require.Contains(t, string(want), "größe")
		for name, saved := range savedtext.Forms(text) {
			got, err := excerptOf([]byte(saved), true)
			require.NoError(t, err, name)
			require.Equal(t, string(want), string(got), name)
		}
	}
}
