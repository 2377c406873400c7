//go:build kubernetes

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// deployment is the Deployment of examples/service, in a namespace of its own.
type deployment struct{ *release }

// testDeployment rolls, scales, evicts, deletes and kills the example's copies, whose names, addresses and volumes never return.
// The rollouts rotate the secret.
func testDeployment(t *testing.T) {
	d := deployment{newRelease(t, "deployment")}
	cachedNamespaces.Store(d.namespace, true)
	old, next := strings.TrimSpace(run(t, agentBinary, "keygen")), strings.TrimSpace(run(t, agentBinary, "keygen"))
	d.run("kubectl create secret generic counter --from-literal=secret=" + old)
	d.run("kubectl apply -f ../../examples/service/deployment.yaml")
	d.run(`kubectl patch deployment counter -p {"spec":{"minReadySeconds":0}}`) // Copies that close need no pause.
	d.settle(3)

	d.whileCounting(func() {
		for _, secrets := range []string{old + "," + next, next + "," + old, next} {
			before := d.settle(3)
			d.run(fmt.Sprintf(`kubectl patch secret counter -p {"stringData":{"secret":%q}}`, secrets))
			d.run("kubectl rollout restart deployment counter")
			for _, name := range d.settle(3) {
				require.NotContains(t, before, name)
			}
		}
		d.run("kubectl scale deployment counter --replicas=7")
		d.settle(7)
		d.run("kubectl scale deployment counter --replicas=3")
		pods := d.settle(3)

		await(t, "an eviction", func(context.Context) error { return d.evict(pods[0]) })
		require.ErrorContains(t, d.evict(pods[1]), "disruption budget")
		d.settle(3)
	})

	// A call fails if its pod is killed or none is ready, so nobody counts meanwhile.
	before, err := d.count("GET")
	require.NoError(t, err)
	d.run("kubectl delete pods -l app=counter")
	victim := d.settle(3)[0]
	d.keepDown(victim)
	d.run("kubectl delete pod " + victim)
	d.settle(3)
	await(t, "an increment", func(context.Context) error {
		after, err := d.count("POST")
		if err == nil {
			require.Equal(t, before+1, after)
		}
		return err
	})
}

// settle waits until n ready pods of the current revision are the only pods, and the only members of the original ring.
// It returns their names.
func (d deployment) settle(n int) (names []string) {
	d.t.Helper()
	await(d.t, fmt.Sprint(n, " copies"), func(context.Context) (err error) {
		names, err = d.readyPods(n)
		if err != nil {
			return err
		}
		out, err := d.exec(names[0], "chord-plugin", "ring", "-json", "-data-dir", "/data")
		if err != nil {
			return err
		}
		var ring ringadmin.Ring
		require.NoError(d.t, json.Unmarshal([]byte(out), &ring))
		if ring.Joint || len(ring.Members) != n {
			return fmt.Errorf("the ring is %+v", ring)
		}
		if d.ringID == "" {
			d.ringID = ring.RingID
		}
		require.Equal(d.t, d.ringID, ring.RingID)
		return nil
	})
	return names
}

func (d deployment) readyPods(n int) (names []string, err error) {
	var state struct {
		Metadata struct{ Generation int }
		Status   struct{ ObservedGeneration, UpdatedReplicas, ReadyReplicas int }
	}
	err = call("GET", "/apis/apps/v1/namespaces/"+d.namespace+"/deployments/counter", nil, &state)
	if err != nil {
		return nil, err
	}
	pods, err := d.pods()
	for _, p := range pods {
		if !p.Metadata.DeletionTimestamp.IsZero() {
			return nil, fmt.Errorf("%s is stopping", p.Metadata.Name)
		}
		names = append(names, p.Metadata.Name)
	}
	s := state.Status
	if s.ObservedGeneration != state.Metadata.Generation || s.UpdatedReplicas != n || s.ReadyReplicas != n || len(names) != n {
		return nil, errors.Join(fmt.Errorf("%d pods of %+v", len(names), state), err)
	}
	return names, nil
}

// whileCounting runs change while two clients of the Service increment the counter. No call may fail, and together they
// must get each number once.
func (d deployment) whileCounting(change func()) {
	d.t.Helper()
	ctx, stop := context.WithCancel(d.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	var counts [2][]int
	var slowest [2]time.Duration
	for i := range counts {
		clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(writeInterval) {
				began := time.Now()
				count, err := d.count("POST")
				if err != nil {
					d.log.Notef("an increment failed: %v", err)
					d.t.Errorf("an increment failed: %v", err)
					return
				}
				counts[i], slowest[i] = append(counts[i], count), max(slowest[i], time.Since(began))
			}
		})
	}
	change()
	stop()
	clients.Wait()
	all := slices.Sorted(slices.Values(slices.Concat(counts[:]...)))
	require.NotEmpty(d.t, all)
	for i, count := range all {
		require.Equal(d.t, i+1, count)
	}
	d.t.Logf("%d increments succeeded; the slowest took %v", len(all), slices.Max(slowest[:]))
}

// count calls /count through the Service, on a new connection.
func (d deployment) count(method string) (int, error) {
	ip := d.proxy.pick()
	if ip == "" {
		return 0, errors.New("the Service has no endpoints")
	}
	req, err := http.NewRequest(method, "http://"+ip+":8080/count", nil)
	if err != nil {
		return 0, err
	}
	req.Close = true
	res, err := unverified.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		return 0, errors.Join(fmt.Errorf("%s: %s: %s", ip, res.Status, text), err)
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}
