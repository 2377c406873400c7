//go:build kubernetes

package kubernetes

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// testRollout replaces every pod, and drains a node.
func testRollout(t *testing.T) {
	r := newRelease(t, "rollout")
	r.install("")
	members, before := r.settle(3), r.secrets()
	r.whileWriting(func() {
		await(t, "an eviction", func(context.Context) error { return r.evict("chord-0") })
		require.ErrorContains(t, r.evict("chord-1"), "disruption budget")
		r.awaitPods(3)
		r.upgrade("image.tag=next,tls.extraNames={kv.example.com}")
		require.Equal(t, members, r.settle(3))
	})
	after := r.secrets()
	require.NotEqual(t, before["tls"]["node.pem"], after["tls"]["node.pem"])
	after["tls"] = before["tls"]
	require.Equal(t, before, after)
}

// testChartUpgrade upgrades a ring that has the chart and the image of 0.7.0.
func testChartUpgrade(t *testing.T) {
	r := newRelease(t, "upgrade")
	r.run("helm install chord testdata/chord-plugin-0.7.0.tgz --set backup.size=1Gi,image.repository=" + releasedImage)
	r.token = string(r.secret("token")["token"])
	members, secrets := r.settle(3), r.secrets()
	r.whileWriting(func() {
		r.upgrade("image.repository=chord-plugin") // The old chart's values stay, and lack any new ones.
		require.Equal(t, members, r.settle(3))
	})
	require.Equal(t, secrets, r.secrets())
}

func (r *release) evict(pod string) error {
	eviction := object{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": object{"name": pod}}
	return call("POST", "/api/v1/namespaces/"+r.namespace+"/pods/"+pod+"/eviction", eviction, nil)
}
