//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

// testMoveFromRaft follows docs/kubernetes.md. No controller runs the jobs, so the test creates their pods.
func testMoveFromRaft(t *testing.T) {
	r := newRelease(t, "move")
	r.install("")
	r.awaitPods(3)
	claims := []string{"data-vault-0", "data-vault-1", "data-vault-2"}
	for i, index := range []uint64{5, 9, 7} {
		keys := map[string][]byte{"core/keyring": fmt.Append(nil, "as of ", index)}
		migratetest.RaftDir{ID: claims[i], Index: index, Peers: claims, Keys: keys}.Write(t, r.createClaim(claims[i]))
	}

	values, manifest := filepath.Join(t.TempDir(), "values.yaml"), filepath.Join(t.TempDir(), "jobs.yaml")
	require.NoError(t, os.WriteFile(values, []byte(r.run("helm get values chord -o yaml")), 0o600))
	rendered := r.run("helm template chord " + chart + " -f " + values + " --dry-run=server -s templates/import.yaml --set import.claims={" + strings.Join(claims, ",") + "}")
	require.NoError(t, os.WriteFile(manifest, []byte(rendered), 0o600))
	r.run("kubectl create -f " + manifest)
	var jobs struct {
		Items []struct {
			Metadata metadata
			Spec     struct{ Template struct{ Spec object } }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(r.run("kubectl get job -l app=chord-import -o json")), &jobs))
	for _, job := range jobs.Items {
		pod := object{"metadata": object{"name": job.Metadata.Name}, "spec": job.Spec.Template.Spec}
		require.NoError(t, call("POST", "/api/v1/namespaces/"+r.namespace+"/pods", pod, nil))
	}
	r.awaitLog("verified: the ring equals data-vault-1, the newest of 3 servers")
	require.Contains(t, r.mustExec("chord-0", "kv", "get", "core/keyring"), "as of 9")
}

// createClaim returns the directory of a new claim.
func (r *release) createClaim(name string) string {
	spec := object{"accessModes": []string{"ReadWriteOnce"}, "resources": object{"requests": object{"storage": "1Gi"}}}
	var claim struct{ Metadata metadata }
	path := "/api/v1/namespaces/" + r.namespace + "/persistentvolumeclaims"
	require.NoError(r.t, call("POST", path, object{"metadata": object{"name": name}, "spec": spec}, &claim))
	return filepath.Join(r.dir, claim.Metadata.UID)
}
