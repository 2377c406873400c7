//go:build kubernetes

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"
)

// These tests follow "Recovery" in docs/kubernetes.md. Like the image, a container has no program but chord-plugin.

// testRepair covers the procedures for a ring that keeps running.
func testRepair(t *testing.T) {
	r := newRelease(t, "repair")
	class := object{"metadata": object{"name": "growing"}, "provisioner": "example.com/none", "allowVolumeExpansion": true}
	require.NoError(t, call("POST", "/apis/storage.k8s.io/v1/storageclasses", class, nil))
	r.install("--set storage.className=growing")
	before := r.settle(3)

	// A damaged store is set aside without an exit, and can be deleted.
	r.keepDown("chord-2")
	files, err := filepath.Glob(r.volume("chord-2") + "/db/MANIFEST*")
	require.NoError(t, err)
	for _, file := range files {
		require.NoError(t, os.Remove(file))
	}
	r.keepDown("")
	const aside = "/var/lib/chord-plugin/damaged-1"
	r.awaitOutput("chord-plugin discard "+aside, "chord-2", "status")
	r.awaitOutput("fully replicated", "chord-2", "verify")
	require.NotEqual(t, before["chord-2"], r.settle(3)["chord-2"])
	require.False(t, r.logged("node failed"))
	r.mustExec("chord-2", "discard", aside)
	require.NotContains(t, r.mustExec("chord-2", "status"), aside)

	// A mistake is undone, first by key and then as a whole.
	snapshot := r.mustExec("chord-0", "snapshot", "save", "-")
	r.mustExec("chord-0", "kv", "delete", "data/0")
	r.mustPipe(snapshot, "chord-0", "snapshot", "revert", "-", "-prefix", "data/", "-apply")
	require.Contains(t, r.mustExec("chord-0", "kv", "get", "data/0"), "data/0")
	r.mustExec("chord-0", "kv", "put", "data/mistake", "x")
	r.mustPipe(snapshot, "chord-0", "snapshot", "restore", "-replace", "-no-save", "-")
	r.mustExec("chord-0", "compact")
	r.settle(3)

	// The volumes grow, and no pod restarts.
	for i := range 3 {
		r.run(fmt.Sprintf(`kubectl patch pvc data-chord-%d -p {"spec":{"resources":{"requests":{"storage":"20Gi"}}}}`, i))
	}
	r.run("kubectl delete statefulset chord --cascade=orphan")
	r.upgrade("storage.size=20Gi")
	r.settle(3)
	require.False(t, r.logged("received signal"))

	// Two volumes are lost. Their pods return empty, and join once the old members are removed. The survivor must not
	// be one that has missed a write.
	r.awaitOutput("fully replicated", "chord-0", "verify", "-repair")
	r.keepDown("chord-1")
	r.run("kubectl delete pvc/data-chord-1 pvc/data-chord-2 pod/chord-1 pod/chord-2 --wait=false")
	r.awaitOutput("keys are unavailable", "chord-0", "status")
	r.keepDown("")
	r.awaitOutput("epoch", "chord-0", "remove", "-force", "-yes", "chord-1", "chord-2")
	r.settle(3)
}

// testDisaster covers the procedures for a ring that has stopped.
func testDisaster(t *testing.T) {
	r := newRelease(t, "disaster")
	r.install("")
	members := r.settle(3)
	//lint:ignore SA1019 Most existing age keys are X25519.
	key, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	recipient := key.Recipient().String()
	encrypted := r.mustExec("chord-0", "snapshot", "save", "-recipient", recipient, "-")
	endpoint := serveObject(t, "/bucket/chord/ring.snap.age", encrypted)
	saved := r.keys

	// The ring starts from disks of different moments. Without the label, it would reject the older one.
	r.stop()
	older := filepath.Join(t.TempDir(), "copy")
	run(t, "cp", "-a", r.volume("chord-2"), older)
	r.upgrade("replicas=3")
	require.Equal(t, members, r.settle(3))
	r.stop()
	require.NoError(t, os.RemoveAll(r.volume("chord-2")))
	require.NoError(t, os.Rename(older, r.volume("chord-2")))
	r.upgrade("replicas=3,settings.restored_disks=2026-05-04")
	r.awaitOutput("fully replicated", "chord-0", "verify", "-repair")
	require.Equal(t, members, r.settle(3))

	r.stop()
	r.run("kubectl create -f " + manifests + "salvage.yaml")
	r.awaitOutput("serving", "chord-salvage", "status")
	salvaged, salvagedKeys := r.mustExec("chord-salvage", "salvage", "-", "/mnt/0", "/mnt/1", "/mnt/2"), r.keys
	r.run("kubectl delete pod chord-salvage")

	// A new volume founds no second ring beside one that is not the next in order.
	r.run("kubectl delete pvc data-chord-0 data-chord-1")
	r.run("kubectl scale statefulset chord --replicas=1")
	r.awaitOutput("may hold an earlier one: data-chord-2.", "chord-0", "status")

	// Everything is lost, including the Secrets. The old token works again after the restore.
	r.run("helm uninstall chord")
	r.run("kubectl delete pvc,secret -l app=chord")
	r.run("kubectl create secret generic s3 --from-literal=AWS_ACCESS_KEY_ID=id " +
		"--from-literal=AWS_SECRET_ACCESS_KEY=secret --from-literal=AWS_REGION=us-east-1 " +
		"--from-literal=AWS_EC2_METADATA_DISABLED=true --from-literal=AWS_ENDPOINT_URL=" + endpoint)
	r.install("--set backup.url=s3://bucket/chord,backup.credentialsSecret=s3,backup.recipients={" + recipient + "}")
	r.awaitPods(3)
	r.requireDenied(r.token)
	r.mustPipe(key.String(), "chord-0", "snapshot", "restore", "-tokens", "-identity", "-", "s3://bucket/chord/ring.snap.age")
	r.ringID, r.keys = "", saved
	r.awaitAccepted()
	r.settle(3)
	r.mustPipe(salvaged, "chord-0", "snapshot", "restore", "-tokens", "-replace", "-no-save", "-")
	r.keys = salvagedKeys
	r.settle(3)
}

func (r *release) stop() {
	r.t.Helper()
	r.upgrade("replicas=0")
	r.awaitPods(0)
}

// volume returns the directory of a pod's data volume.
func (r *release) volume(pod string) string {
	var claim struct{ Metadata metadata }
	require.NoError(r.t, call("GET", "/api/v1/namespaces/"+r.namespace+"/persistentvolumeclaims/data-"+pod, nil, &claim))
	return filepath.Join(r.dir, claim.Metadata.UID)
}

// awaitOutput repeats a command in a pod until it succeeds and prints text.
func (r *release) awaitOutput(text, pod string, args ...string) {
	r.t.Helper()
	await(r.t, text, func(context.Context) error {
		out, err := r.exec(pod, args...)
		if err == nil && !strings.Contains(out, text) {
			return errors.New(out)
		}
		return err
	})
}

// awaitAccepted waits until every pod accepts the token, which it may have refused a moment ago.
func (r *release) awaitAccepted() {
	r.t.Helper()
	transport := &http.Transport{TLSClientConfig: r.tlsConfig(), DisableKeepAlives: true}
	client := &http.Client{Transport: transport, Timeout: time.Minute}
	await(r.t, "the restored token", func(context.Context) error {
		addrs, err := endpoints(r.namespace, "chord", "")
		for _, addr := range addrs {
			transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, addr.String()+":8500")
			}
			err = errors.Join(err, put(client, r.token, "accepted"))
		}
		return err
	})
}

// serveObject serves a read-only bucket with one object to the pods, and returns its endpoint.
func serveObject(t *testing.T, path, content string) string {
	listener, err := net.Listen("tcp", controlIP+":0")
	require.NoError(t, err)
	modified := time.Now()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != path {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", modified, strings.NewReader(content))
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String()
}
