//go:build kubernetes

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCluster(t *testing.T) {
	startControlPlane(t)
	t.Run("deployment", testDeployment)
	t.Run("sidecar", testSidecarValues)
	t.Run("rollout", testRollout)
	t.Run("upgrade", testChartUpgrade)
	t.Run("parent", testParentKeepsItsRing)
	t.Run("repair", testRepair)
	t.Run("disaster", testDisaster)
	t.Run("scale", testScale)
	t.Run("single", testSingleMember)
	t.Run("interrupted", testInterruptedLeave)
	t.Run("volumes", testReplaceVolumes)
	t.Run("restarts", testRestarts)
	t.Run("move", testMoveFromRaft)
	t.Run("manifest", testManifestUpgrade)
}

func testScale(t *testing.T) {
	r := newRelease(t, "scale")
	r.install("")
	founders := r.settle(3)
	r.requireDenied("")
	_, metrics := r.request("GET", 9500, "/metrics", "", "")
	require.Contains(t, metrics, "chord_problems")

	r.whileWriting(func() {
		r.upgrade("replicas=5")
		r.settle(5)
		require.False(t, r.logged("received signal"), "scaling restarted a pod")
		r.upgrade("replicas=3")
		require.Equal(t, founders, r.settle(3))
	})
	r.awaitLog("member has left the ring")

	// On the leftover volumes, one member is killed before it can leave, and an operator makes the other leave.
	r.run("kubectl scale statefulset chord --replicas=5")
	r.settle(5)
	r.mustExec("chord-3", "leave")
	r.awaitLog("To join again")
	r.keepDown("chord-4")
	r.run("kubectl scale statefulset chord --replicas=3")
	require.Equal(t, founders, r.settle(3))
	r.run("kubectl scale statefulset chord --replicas=4")
	r.settle(4)
}

func testSingleMember(t *testing.T) {
	r := newRelease(t, "single")
	r.install("--set replicas=1")
	founder := r.settle(1)

	// Three empty volumes do not found a ring while the only member is down.
	r.keepDown("chord-0")
	r.run("kubectl scale statefulset chord --replicas=4")
	r.awaitLog("waiting for 4 members to bootstrap a ring, found 3")
	r.run("kubectl scale statefulset chord --replicas=3")
	r.keepDown("")
	r.settle(3)
	r.run("kubectl scale statefulset chord --replicas=1")
	require.Equal(t, founder, r.settle(1))
}

// Scaling up again recovers a ring whose majority was killed while it was leaving.
func testInterruptedLeave(t *testing.T) {
	r := newRelease(t, "interrupted")
	r.install("")
	r.settle(3)
	r.keepDown("chord-0")
	r.run("kubectl scale statefulset chord --replicas=1")
	r.awaitLog("the pod was scaled away")
	r.run("kubectl delete pod chord-1 chord-2 --grace-period=3 --ignore-not-found")
	r.keepDown("")
	r.run("kubectl scale statefulset chord --replicas=3")
	r.settle(3)
}

func testReplaceVolumes(t *testing.T) {
	r := newRelease(t, "volumes")
	r.install("--set zones=true,backup.size=1Gi,backup.interval=10s")
	before := r.settle(3)
	for i := range 3 {
		r.run(fmt.Sprintf("kubectl delete --wait=false pvc/data-chord-%d pod/chord-%[1]d", i))
		r.awaitPods(3) // Readiness alone must protect the data.
	}
	for name, id := range r.settle(3) {
		require.NotEqual(t, before[name], id)
	}
	require.Contains(t, r.mustExec("chord-0", "zones"), "zone-2")
	await(t, "a snapshot", func(context.Context) error {
		if files, _ := filepath.Glob(r.dir + "/*/*.snap"); len(files) == 0 {
			return errors.New("no volume has one")
		}
		return nil
	})
}

// Installing again changes neither the members nor the secrets, and does not bring a deleted token back.
func testRestarts(t *testing.T) {
	r := newRelease(t, "restarts")
	r.install("")
	members := r.settle(3)
	secrets, deleted := r.secrets(), r.token

	var first, second struct{ AccessorID, SecretID string }
	r.api("GET", "/v1/acl/token/self", "", &first)
	r.api("PUT", "/v1/acl/token", `{"Policies": [{"Name": "global-management"}]}`, &second)
	r.token = second.SecretID
	r.api("DELETE", "/v1/acl/token/"+first.AccessorID, "", nil)

	for _, value := range []string{"gossip.existingSecret=missing", "tls.existingSecret=chord-token"} {
		_, err := try("", "helm", "upgrade", "chord", chart, "-n", r.namespace, "--set", value)
		require.ErrorContains(t, err, strings.Split(value, "=")[0])
	}
	leftover := object{"metadata": object{"name": "data-other-1"}, "spec": object{
		"accessModes": []string{"ReadWriteOnce"}, "resources": object{"requests": object{"storage": "1Gi"}},
	}}
	require.NoError(t, call("POST", "/api/v1/namespaces/restarts/persistentvolumeclaims", leftover, nil))
	_, refusal := try("", "helm", "install", "other", chart, "-n", r.namespace, "--set", "replicas=1")
	require.ErrorContains(t, refusal, "would bootstrap a new ring")

	r.run("helm uninstall chord")
	r.awaitPods(0)
	r.install("")
	require.Equal(t, members, r.settle(3))
	require.Equal(t, secrets, r.secrets())
	r.requireDenied(deleted)

	// The manual issues the certificates of mesh clients from the chart's CA.
	dir := t.TempDir()
	require.NoError(t, writeFiles(dir, r.secret("ca")))
	runIn(t, dir, agentBinary, "tls", "cert", "-client", "bao")
	r.run("kubectl create secret generic bao --from-file=" + dir + " --from-literal=token=" + r.token)
	r.run("kubectl create -f testdata/client.yaml")
	await(t, "a read through a mesh client", func(context.Context) error {
		_, err := r.exec("bao", "kv", "get", "data/0", "-token-file", "/chord/token")
		return err
	})
}

// Both manifests apply over that of 0.3.0, with the secrets that it asked for.
func testManifestUpgrade(t *testing.T) {
	r := newRelease(t, "default")
	runIn(t, t.TempDir(), "sh", "-ec", `"$0" tls ca
		"$0" tls cert node '*.chord.default.svc' '*.chord.default.svc.cluster.local' chord.default.svc localhost 127.0.0.1
		kubectl create secret generic chord-tls --from-file=chord-ca.pem --from-file=node.pem --from-file=node-key.pem
		kubectl create secret generic chord-gossip --from-literal=key="$("$0" keygen)"`, agentBinary)
	r.run("kubectl apply -f testdata/0.3.0.yaml")
	r.awaitPods(3)
	var token struct{ SecretID string }
	require.NoError(t, json.Unmarshal([]byte(r.mustExec("chord-0", "token", "bootstrap", "-json", "-timeout", "1m")), &token))
	r.service, r.token = "chord", token.SecretID
	members := r.settle(3)

	r.run("kubectl apply --dry-run=server -f " + manifests + "chord-plugin-no-zones.yaml")
	r.run("kubectl apply -f " + manifests + "chord-plugin.yaml")
	require.Equal(t, members, r.settle(3))
	require.Contains(t, r.mustExec("chord-0", "zones"), "zone-2")
}
