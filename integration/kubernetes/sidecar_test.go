//go:build kubernetes

package kubernetes

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const examples = "../../examples/kubernetes/"

// hostValues holds the values for a host's official chart that must agree with our chart, or with each other.
type hostValues struct {
	HA       struct{ Config string }
	Labels   map[string]string `yaml:"extraLabels"`
	Sidecars []struct {
		Env []struct {
			Name, Value string
			From        struct {
				Secret struct{ Name, Key string } `yaml:"secretKeyRef"`
			} `yaml:"valueFrom"`
		}
		Mounts []volumeMount `yaml:"volumeMounts"`
	} `yaml:"extraInitContainers"`
	Mounts  []volumeMount `yaml:"volumeMounts"`
	Volumes []struct {
		Name   string
		Secret struct {
			Name string `yaml:"secretName"`
		}
	}
}

type volumeMount struct {
	Name string
	Path string `yaml:"mountPath"`
}

// testSidecarValues checks the values for the hosts' charts against our chart and the agent's settings. The chart
// generates its Secrets only with a cluster, in which the namespace need not exist yet.
func testSidecarValues(t *testing.T) {
	ring := run(t, "helm", "template", "chord", chart, "-n", "prod", "--dry-run=server", "-f", examples+"ring.yaml")
	secrets := secretsOf(t, ring)
	for _, file := range []string{"vault.yaml", "openbao.yaml"} {
		t.Run(file, func(t *testing.T) {
			text, err := os.ReadFile(examples + file)
			require.NoError(t, err)
			var values struct{ Server hostValues }
			require.NoError(t, yaml.Unmarshal(text, &values))
			server := values.Server
			require.Len(t, server.Sidecars, 1)

			env := server.sidecarEnv(t, secrets)
			require.Contains(t, ring, `CHORD_RING_NAME, value: "`+env["CHORD_RING_NAME"]+`"`)
			require.Equal(t, "chord.prod.svc:7946", env["CHORD_SEEDS"])
			require.Len(t, server.Labels, 1)
			for label, value := range server.Labels {
				require.Contains(t, ring, label+": "+value, "the ring's network policy must admit the pod")
			}

			require.Len(t, server.Mounts, 1, "the server gets only the socket")
			socket := server.Mounts[0]
			require.Contains(t, server.Sidecars[0].Mounts, socket)
			require.Equal(t, socket.Path, filepath.Dir(env["CHORD_POSTGRES_SOCKET"]))
			require.Contains(t, server.HA.Config, `"host=`+socket.Path+`"`)

			root := server.mountVolumes(t, secrets)
			var environ []string
			for name, value := range env {
				if strings.HasPrefix(name, "CHORD_TLS_") || strings.HasSuffix(name, "_MIRROR_DIR") {
					value = root + value
				}
				environ = append(environ, name+"="+value)
			}
			validate := exec.Command(agentBinary, "validate")
			validate.Env = environ
			out, err := validate.CombinedOutput()
			require.NoError(t, err, "%s", out)
		})
	}
}

// secretsOf returns the decoded entries of the Secrets in a rendered chart.
func secretsOf(t *testing.T, rendered string) map[string]map[string]string {
	secrets := map[string]map[string]string{}
	for document := range strings.SplitSeq(rendered, "\n---\n") {
		var secret struct {
			Kind     string
			Metadata struct{ Name string }
			Data     map[string]string
		}
		require.NoError(t, yaml.Unmarshal([]byte(document), &secret))
		if secret.Kind != "Secret" {
			continue
		}
		for key, encoded := range secret.Data {
			value, err := base64.StdEncoding.DecodeString(encoded)
			require.NoError(t, err)
			secret.Data[key] = string(value)
		}
		secrets[secret.Metadata.Name] = secret.Data
	}
	return secrets
}

// sidecarEnv returns the agent's environment in the namespace prod, beginning with the image's variables.
func (v hostValues) sidecarEnv(t *testing.T, secrets map[string]map[string]string) map[string]string {
	env := map[string]string{"CHORD_DATA_DIR": "/var/lib/chord-plugin"}
	fields := strings.NewReplacer("$(POD_IP)", "10.1.0.1", "$(POD_NAMESPACE)", "prod")
	for _, e := range v.Sidecars[0].Env {
		env[e.Name] = fields.Replace(e.Value)
		if ref := e.From.Secret; ref.Name != "" {
			require.Contains(t, secrets[ref.Name], ref.Key, "the Secret %s", ref.Name)
			env[e.Name] = secrets[ref.Name][ref.Key]
		}
	}
	return env
}

// mountVolumes returns a directory that holds the agent's volumes at their paths.
func (v hostValues) mountVolumes(t *testing.T, secrets map[string]map[string]string) (root string) {
	root = t.TempDir()
	files := map[string]map[string]string{}
	for _, volume := range v.Volumes {
		files[volume.Name] = secrets[volume.Secret.Name]
	}
	for _, mount := range v.Sidecars[0].Mounts {
		require.Contains(t, files, mount.Name)
		require.NoError(t, os.MkdirAll(root+mount.Path, 0o700))
		for name, content := range files[mount.Name] {
			require.NoError(t, os.WriteFile(filepath.Join(root, mount.Path, name), []byte(content), 0o400))
		}
	}
	return root
}
