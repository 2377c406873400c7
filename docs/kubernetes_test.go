package docs_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const zoneLabel = "topology.kubernetes.io/zone"

// podTemplate holds the fields of a pod template that concern zones.
type podTemplate struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		Spread []struct {
			Key      string `yaml:"topologyKey"`
			MaxSkew  int    `yaml:"maxSkew"`
			When     string `yaml:"whenUnsatisfiable"`
			Selector struct {
				Labels map[string]string `yaml:"matchLabels"`
			} `yaml:"labelSelector"`
		} `yaml:"topologySpreadConstraints"`
		Containers []struct {
			Args []string
			Env  []struct {
				Name string
				From struct {
					Field struct {
						Path string `yaml:"fieldPath"`
					} `yaml:"fieldRef"`
				} `yaml:"valueFrom"`
			}
		}
	}
}

// manifestPod returns the pod template of the StatefulSet in the Kubernetes manifest.
func manifestPod(t *testing.T) podTemplate {
	t.Helper()
	decoder := yaml.NewDecoder(strings.NewReader(readFile(t, filepath.Join(root, "cmd/chord-plugin/package/kubernetes/chord-plugin.yaml"))))
	for {
		var object struct {
			Kind string
			Spec struct{ Template podTemplate }
		}
		require.NoError(t, decoder.Decode(&object))
		if object.Kind == "StatefulSet" {
			return object.Spec.Template
		}
	}
}

// args returns the agent's arguments in a pod whose zone label has the given value. Kubernetes substitutes
// an empty string for a missing label.
func (p *podTemplate) args(zone string) []string {
	agent := p.Spec.Containers[0]
	args := strings.Join(agent.Args, "\n")
	for _, v := range agent.Env {
		if v.From.Field.Path == "metadata.labels['"+zoneLabel+"']" {
			args = strings.ReplaceAll(args, "$("+v.Name+")", zone)
		}
	}
	return strings.Split(args, "\n")
}

func TestManifestSpreadsOverZones(t *testing.T) {
	pod := manifestPod(t)
	require.Len(t, pod.Spec.Spread, 1)
	spread := pod.Spec.Spread[0]
	require.Equal(t, zoneLabel, spread.Key)
	require.Equal(t, 1, spread.MaxSkew)
	require.Equal(t, "DoNotSchedule", spread.When)
	require.Equal(t, pod.Metadata.Labels, spread.Selector.Labels)
	require.Equal(t, []string{"agent", "-zone=eu-west-1a"}, pod.args("eu-west-1a"))
}

// TestManifestWithoutZoneLabel checks that such a pod fails with the error that the manual quotes.
func TestManifestWithoutZoneLabel(t *testing.T) {
	const message = `-zone: invalid value ""`
	pod := manifestPod(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	agent := exec.CommandContext(ctx, agentBinary, pod.args("")...)
	agent.Env = []string{"CHORD_GOSSIP_ADDR=127.0.0.1:0", "CHORD_MESH_ADDR=127.0.0.1:0", "CHORD_HTTP_ADDR=127.0.0.1:0"}
	out, err := agent.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), message)
	require.Contains(t, readFile(t, "kubernetes.md"), message)
}

// TestDefaultImageHasThisVersion guards against an older image, which may lack what the chart needs.
func TestDefaultImageHasThisVersion(t *testing.T) {
	const remedy = "run cmd/chord-plugin/package/set-version"
	out, err := exec.CommandContext(t.Context(), agentBinary, "version", "-short").Output()
	require.NoError(t, err)
	version := strings.TrimSpace(string(out))
	dir := filepath.Join(root, "cmd/chord-plugin/package")
	require.Contains(t, readFile(t, filepath.Join(dir, "chart/Chart.yaml")), `appVersion: "`+version+`"`, remedy)
	manifest := readFile(t, filepath.Join(dir, "kubernetes/chord-plugin.yaml"))
	require.Contains(t, manifest, `image: "chord-plugin:`+version+`"`, remedy)
}

func TestManifestsDifferOnlyInZones(t *testing.T) {
	read := func(name string) string {
		return regexp.MustCompile(`(?m)^ *#.*\n`).ReplaceAllString(readFile(t, filepath.Join(root, "cmd/chord-plugin/package/kubernetes", name)), "")
	}
	zones := regexp.MustCompile(` +topologySpreadConstraints:\n( {8}.*\n)+|, "-zone=[^"]*"| +- name: POD_ZONE\n.*\n`)
	require.Equal(t, zones.ReplaceAllString(read("chord-plugin.yaml"), ""), read("chord-plugin-no-zones.yaml"))
}
