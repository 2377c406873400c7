package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

// TestFileEncodings checks that a configuration file loads regardless of byte-order marks and line endings.
func TestFileEncodings(t *testing.T) {
	hcl := "# a member of the production ring\nname = \"größe-1\"\n\nmemory = true\nseeds = []\nlog_level = \"WARN\"\nhttp_hosts = [\"a\", \"b\"]\n"
	json := "{\n\"name\": \"größe-1\", \"memory\": true, \"seeds\": [], \"replicas\": null,\n\"log_level\": \"Warn\", \"http_hosts\": [\"a\", \"b\"]}"
	for _, text := range []string{hcl, json} {
		forms := savedtext.Forms(text)
		forms["old Mac"] = strings.ReplaceAll(text, "\n", "\r")
		forms["empty lines"] = "\n" + text + "\n\n \n"
		for name, saved := range forms {
			c, err := Load(fromFlags(map[string]string{"config": writeConfig(t, saved)}), nil, Standalone)
			require.NoError(t, err, name)
			require.Equal(t, "größe-1", c.Name(), name)
			require.Equal(t, "warn", c.logLevel)
			require.Equal(t, []string{"a", "b"}, c.httpHosts)
			require.Equal(t, 1, c.node.Expect, "without seeds it is a ring of one")
		}
	}
	file := writeConfig(t, "{\"name\": \"gr\xf6\xdfe\"}")
	_, err := Load(fromFlags(nil), []string{"CHORD_CONFIG=" + file}, Standalone)
	require.ErrorContains(t, err, "CHORD_CONFIG: cannot read "+file+": it is not UTF-8 text; save it as UTF-8")
}

// TestEnvFiles checks that whitespace from an env file does not become part of a value.
func TestEnvFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	environ := []string{"CHORD_DATA_DIR=" + dir + "\r", "CHORD_EXPECT= 3\r", "CHORD_SEEDS=127.0.0.1:1 \r", "CHORD_TLS_CA=\r", "CHORD_GOSSIP_KEY=" + key32 + "\r\n"}
	c, err := Load(fromFlags(nil), environ, Standalone)
	require.NoError(t, err)
	require.Equal(t, dir, c.node.DataDir)
	require.Equal(t, 3, c.node.Expect)
	require.Equal(t, []string{"127.0.0.1:1"}, c.node.Seeds)
	require.Len(t, c.node.GossipKeys, 1)

	// Data in a directory whose name ends with a carriage return is not silently ignored.
	require.NoError(t, os.Mkdir(dir+"\r", 0o700))
	_, err = Load(fromFlags(nil), environ, Standalone)
	require.ErrorContains(t, err, "CHORD_DATA_DIR: "+dir+" does not exist, but")
	require.NoError(t, os.Mkdir(dir, 0o700))
	_, err = Load(fromFlags(nil), environ, Standalone)
	require.NoError(t, err)

	_, err = Load(fromFlags(nil), []string{"\ufeffCHORD_NAME=x"}, Standalone)
	require.ErrorContains(t, err, "begins with a byte-order mark")
}

// TestErrorsNameSource checks that an error names the flag, the variable, or the file and line.
func TestErrorsNameSource(t *testing.T) {
	file := writeConfig(t, "\nmesh_addr = \"127.0.0.1:1\"\nreplicas = 9")
	_, err := Load(fromFlags(map[string]string{"config": file, "tokens": "0"}), []string{"CHORD_EXPECT=-1"}, Standalone)
	require.ErrorContains(t, err, file+`:3: replicas: invalid value "9"`)
	require.ErrorContains(t, err, `-tokens: invalid value "0"`)
	require.ErrorContains(t, err, `CHORD_EXPECT: invalid value "-1"`)

	file = writeConfig(t, "\nmesh_addr = \"127.0.0.1:1\"")
	_, err = Load(fromFlags(map[string]string{"config": file}), []string{"CHORD_HTTP_ADDR=127.0.0.1:1"}, Standalone)
	require.EqualError(t, err, `CHORD_HTTP_ADDR: "127.0.0.1:1" is also used by mesh_addr (`+file+`:2); each needs its own port`)
	_, err = Load(fromFlags(map[string]string{"data-dir": "", "data_dir": "d"}), []string{"CHORD_MEMORY=true"}, Standalone)
	require.ErrorContains(t, err, "unknown setting")
	_, err = Load(fromFlags(map[string]string{"data_dir": "d"}), []string{"CHORD_MEMORY=true"}, Standalone)
	require.EqualError(t, err, `-data-dir: "d" conflicts with memory (CHORD_MEMORY), which is true; remove one of them`)
	_, err = Load(fromFlags(map[string]string{"gossip_addr": "10.0.0.1:1"}), nil, Standalone)
	require.ErrorContains(t, err, `gossip_addr (-gossip-addr) is 10.0.0.1:1, mesh_addr (by default) is 127.0.0.1:7947`)
}

// TestPEMEncodings checks that PEM files get the same tolerance as configuration files.
func TestPEMEncodings(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, pki.Write(dir))
	values := map[string]string{"tls_ca": filepath.Join(dir, "ca.pem"), "tls_cert": filepath.Join(dir, "cert.pem"), "tls_key": filepath.Join(dir, "key.pem")}
	for _, file := range values {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, saved := range savedtext.Forms(string(text)) {
			require.NoError(t, os.WriteFile(file, []byte(saved), 0o600))
			mustLoad(t, Standalone, values)
		}
	}
	require.NoError(t, os.WriteFile(values["tls_ca"], []byte("0\x82\x01\x0a"), 0o600))
	_, err := Load(fromHost(values), nil, Standalone)
	require.ErrorContains(t, err, "tls_ca: no PEM certificate found in "+values["tls_ca"]+": the file is not in PEM format; convert one in DER or PKCS #12")
}
