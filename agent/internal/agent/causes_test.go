package agent

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestAddressTemplates(t *testing.T) {
	const loopback = `{{ GetAllInterfaces | include "network" "127.0.0.0/8" | sort "type,size" | limit 1 | attr "address" }}`
	c := mustLoad(t, Standalone, map[string]string{
		"memory": "true", "gossip_addr": loopback + ":1", "mesh_advertise": `{{ "::1" }}:2`, "gossip_advertise": `[{{ "::1" }}]:1`,
		"http_addr": loopback + ":3", "seeds": "a:1, " + loopback + ":4",
	})
	require.Equal(t, "127.0.0.1:1", c.node.GossipAddr)
	require.Equal(t, "[::1]:1", c.node.GossipAdvertise)
	require.Equal(t, "[::1]:2", c.node.MeshAdvertise)
	require.Equal(t, "127.0.0.1:3", c.httpAddr)
	require.Equal(t, []string{"a:1", "127.0.0.1:4"}, c.node.Seeds)

	for value, want := range map[string]string{
		`{{ GetInterfaceIP "nosuch0" }}:1`: "the template gives no address",
		`{{ "10.0.0.1 10.0.0.2" }}:1`:      "the template gives 2 addresses (10.0.0.1, 10.0.0.2)",
		`{{ GetAllInterfaces }}:1`:         "is not an IP address",
		`{{ GetPrivateIp }}:1`:             `function "GetPrivateIp" not defined`,
		`{{ GetPrivateIP :1`:               "template",
	} {
		for _, key := range []string{"gossip_addr", "seeds"} {
			_, err := Load(fromHost(map[string]string{key: value}), nil, Standalone)
			require.ErrorContains(t, err, want, key)
		}
	}
}

func TestOverridesAreLogged(t *testing.T) {
	const token = "a-token-in-the-environment"
	file := writeConfig(t, "memory = true\nhttp_addr = \"127.0.0.1:1\"\nname = \"a\"\nrecovery_token = \"a-token-in-the-file-0000\"")
	c, err := Load(fromFlags(map[string]string{"config": file, "name": "c"}),
		[]string{"CHORD_HTTP_ADDR=127.0.0.1:2", "CHORD_MEMORY=true", "CHORD_NAME=b", "CHORD_ZONE=z", "CHORD_RECOVERY_TOKEN=" + token}, Standalone)
	require.NoError(t, err)
	var out bytes.Buffer
	c.logOverrides(hclog.New(&hclog.LoggerOptions{Output: &out}))
	require.Equal(t, 2, strings.Count(out.String(), "\n"), out.String())
	require.Contains(t, out.String(), "variable=CHORD_HTTP_ADDR value=127.0.0.1:2 file="+file+":2 file_value=127.0.0.1:1")
	require.Contains(t, out.String(), "variable=CHORD_RECOVERY_TOKEN")
	require.NotContains(t, out.String(), "a-token")
}

func TestCausesInFiles(t *testing.T) {
	for text, want := range map[string]string{
		`bind_addr = "10.0.0.1"`:                    ":2: bind_addr: unknown setting; use gossip_addr and mesh_addr",
		`enable_script_checks = true`:               ":2: enable_script_checks: unknown setting; chord-plugin agent -h lists",
		`DATA_DIR = "d"`:                            `:2: DATA_DIR: unknown setting; did you mean "data_dir"?`,
		`{"ports": {"http": 8500}}`:                 ":2: ports: unknown setting; the ports are part of",
		"ports {\nhttp = 8500\n}":                   ":2: blocks are not supported; the ports are part of",
		"storage \"chord\" {\n}":                    ":2: blocks are not supported; write each setting at the top level",
		`data_dir = "C:\data"`:                      "write a backslash as",
		`mesh_addr = "{{ GetInterfaceIP "lo" }}:1"`: `write a quote inside a string as \"`,
		`http_addr = "10.0.0.1"`:                    "the port is missing",
		`gossip_addr = "http://10.0.0.1:1"`:         "remove http://",
		`gossip_addr = "10.0.0.256:1"`:              `"10.0.0.256" is not an IP address or a host name`,
		`gossip_addr = "$POD_IP:1"`:                 "variables are not expanded",
		`seeds = "a:1 b:1"`:                         `"a:1 b:1": it contains a space`,
		`seeds = ["a:1", ":2"]`:                     `":2": the host is missing`,
		`seeds = "provider=aws tag_key=a"`:          "cloud auto-join is not supported",
		`tls_key = "-----BEGIN X-----\nAA\n"`:       "this is the content of a PEM file",
		"// a comment\n{}":                          "a JSON file must begin with its opening brace",
		"```hcl":                                    "remove the Markdown fence",
		`tls_cert = "c"`:                            ":2) is set, and mesh TLS requires",
		`http_tls_cert = "c"`:                       ":2: http_tls_cert: HTTPS requires both",
		"expect = 0\nmemory = true":                 ":2: expect: is 0",
	} {
		_, err := Load(fromFlags(map[string]string{"config": writeConfig(t, "\n"+text)}), nil, Standalone)
		require.ErrorContains(t, err, want)
	}
}

func TestCausesAtStart(t *testing.T) {
	file := writeConfig(t, "")
	_, err := Load(fromFlags(map[string]string{"memory": "true", "mesh_advertise": "0.0.0.0:1"}), nil, InPlugin)
	require.ErrorContains(t, err, "mesh_advertise (-mesh-advertise) is 0.0.0.0:1")

	c, err := Load(fromFlags(map[string]string{"data_dir": file}), nil, InPlugin)
	require.NoError(t, err)
	m, err := NewMetrics(InPlugin)
	require.NoError(t, err)
	_, err = Open(c, hclog.NewNullLogger(), m, "test")
	require.ErrorContains(t, err, "-data-dir: store: data directory "+file)
}

func TestCausesInPEMFiles(t *testing.T) {
	i, other := newIssuer(t), newIssuer(t)
	i.issue(t, 7, year, nil)
	other.issue(t, 7, year, nil)
	read := func(i *issuer, name string) string {
		text, err := os.ReadFile(filepath.Join(i.dir, name))
		require.NoError(t, err)
		return string(text)
	}
	ca, cert, key := read(i, "ca.pem"), read(i, "cert.pem"), read(i, "key.pem")
	block := func(kind string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte("x")}))
	}
	der, _ := pem.Decode([]byte(key))
	for _, test := range []struct{ key, text, want string }{
		{"tls_cert", key, "it holds a private key; check whether the files are swapped"},
		{"tls_key", cert, "it holds a certificate; check whether the files are swapped"},
		{"tls_cert", ca, "that is a CA's certificate"},
		{"tls_cert", ca + cert, "must come first in the file"},
		{"tls_cert", block("CERTIFICATE REQUEST"), "it holds a certificate request"},
		{"tls_cert", "\n\n" + cert[:200], ":3: the PEM block has no END line"},
		{"tls_cert", strings.ReplaceAll(cert, "\n", `\n`), ":1: the PEM block has lost its line breaks"},
		{"tls_cert", "  " + strings.ReplaceAll(cert, "\n", "\n  "), ":1: the BEGIN marker must start its line"},
		{"tls_cert", block("CERTIFICATE"), ":1: the certificate is damaged"},
		{"tls_cert", base64.StdEncoding.EncodeToString([]byte(cert)), "decode it with base64 -d"},
		{"tls_key", read(other, "key.pem"), "does not belong to the certificate"},
		{"tls_key", block("ENCRYPTED PRIVATE KEY"), ":1: the private key is encrypted"},
		{"tls_key", block("PRIVATE KEY"), "the private key is damaged"},
		{"tls_key", string(der.Bytes), "in DER"},
		{"tls_key", "", "the file is empty"},
		{"tls_ca", read(other, "cert.pem"), "holds no CA certificate"},
		{"tls_ca", read(other, "ca.pem") + ca[:200], "the PEM block has no END line"},
	} {
		file := writeConfig(t, test.text)
		_, err := Load(fromHost(i.settings(test.key, file)), nil, Standalone)
		require.ErrorContains(t, err, test.want)
		require.ErrorContains(t, err, test.key)
		require.ErrorContains(t, err, file)
	}

	// An expired CA is not blamed on the node's certificate.
	i.issue(t, 8, 100*year, nil)
	c := mustLoad(t, Standalone, i.settings())
	c.certificate.current.Store(nil)
	_, err := c.certificate.reload(i.Cert.NotAfter.Add(time.Hour))
	require.ErrorContains(t, err, "tls_ca: "+filepath.Join(i.dir, "ca.pem")+":1: the certificate of")
	require.ErrorContains(t, err, "expired at")
}
