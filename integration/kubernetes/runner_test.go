//go:build kubernetes

package kubernetes

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const restartDelay = 2 * time.Second

// runner stands in for the scheduler and the kubelets, for the pods of one namespace.
type runner struct {
	namespace, dir string
	log            *process.Log
	proxy          proxy

	mu         sync.Mutex
	containers map[string]*container // by the UID of the pod
	down       string                // the name of a pod whose container must not run
}

func startRunner(t *testing.T, namespace string) *runner {
	dir := t.TempDir()
	r := &runner{namespace: namespace, dir: dir, log: openLog(t, dir, 60), containers: map[string]*container{}}
	r.proxy.routes = map[string]route{}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		defer r.sync(nil)
		for ; t.Context().Err() == nil; time.Sleep(pollInterval) {
			pods, err := r.pods()
			if err == nil {
				err = r.sync(pods)
			}
			if err != nil {
				r.log.Notef("%v", err)
			}
		}
	})
	return r
}

func (r *runner) pods() ([]*pod, error) {
	var list struct{ Items []*pod }
	err := call("GET", "/api/v1/namespaces/"+r.namespace+"/pods", nil, &list)
	return list.Items, err
}

// keepDown kills a pod's container, and does not restart it until the next call.
func (r *runner) keepDown(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = name
	for _, c := range r.containers {
		if c.name == name && c.running() {
			c.process.Close()
		}
	}
}

// exec runs the image's binary in a pod's container, like kubectl exec.
func (r *runner) exec(name string, args ...string) (string, error) { return r.pipe("", name, args...) }

// pipe is exec with standard input.
func (r *runner) pipe(input, name string, args ...string) (string, error) {
	var enter []string
	r.mu.Lock()
	for _, c := range r.containers {
		if c.name == name && c.running() {
			enter = slices.Concat([]string{"env", "-i"}, c.env,
				[]string{"nsenter", "-t", strconv.Itoa(c.process.PID()), "--net", "--root", "--wd", c.entrypoint})
		}
	}
	r.mu.Unlock()
	if enter == nil {
		return "", fmt.Errorf("%s is not running", name)
	}
	return tryWithInput(input, "", append(enter, args...)...)
}

func (r *runner) sync(pods []*pod) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, c := range r.containers {
		if !slices.ContainsFunc(pods, func(p *pod) bool { return p.Metadata.UID == uid }) {
			r.proxy.withdraw(c.ip)
			if delete(r.containers, uid); c.running() {
				c.process.Close()
			}
		}
	}
	for _, p := range pods {
		if r.containers[p.Metadata.UID] == nil {
			r.containers[p.Metadata.UID] = newContainer(p.Metadata.Name)
		}
		err = errors.Join(err, r.syncPod(p, r.containers[p.Metadata.UID]))
	}
	return err
}

func (r *runner) syncPod(p *pod, c *container) error {
	path, deadline := p.path("pods", c.name), p.Metadata.DeletionTimestamp
	switch {
	case deadline.IsZero():
	case !c.running() || time.Now().After(deadline):
		return call("DELETE", path, object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}, nil)
	case c.stopping:
		return nil
	default:
		r.proxy.withdraw(c.ip)
		if c.deleted.IsZero() {
			c.deleted = time.Now()
		}
		if time.Since(c.deleted) < time.Duration(p.Spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds)*time.Second {
			return nil
		}
		c.stopping = true
		return c.process.Signal(syscall.SIGTERM)
	}
	ready := "False"
	if c.running() {
		// Instead of killing the container, a failed liveness probe keeps it from being ready. 0.3.0 has none over HTTP.
		readiness, liveness := p.Spec.Containers[0].ReadinessProbe, p.Spec.Containers[0].LivenessProbe
		if c.probe(p, readiness) && (liveness.HTTPGet.Path == "" || c.probe(p, liveness)) {
			ready = "True"
		}
	} else if c.name != r.down && time.Since(c.started) > restartDelay {
		if err := r.launch(p, c); err != nil {
			return err
		}
	}
	if c.process == nil || ready == c.reported {
		return nil
	}
	if ready == "True" {
		r.proxy.add(c.ip, p.released())
	} else {
		r.proxy.withdraw(c.ip)
	}
	condition := object{"type": "Ready", "status": ready, "lastTransitionTime": time.Now().Format(time.RFC3339)}
	status := object{"phase": "Running", "podIP": c.ip, "conditions": []object{condition}}
	err := call("PATCH", path+"/status", object{"metadata": object{"uid": p.Metadata.UID}, "status": status}, nil)
	if err == nil {
		c.reported = ready
	}
	return err
}

// launch binds a pod to a node once its volumes exist, and starts its container at the next call.
func (r *runner) launch(p *pod, c *container) (err error) {
	volumes := map[string]string{}
	for _, v := range p.Spec.Volumes {
		if volumes[v.Name], err = p.prepareVolume(r.dir, v); err != nil {
			return err
		}
	}
	if p.Spec.NodeName != "" {
		return c.start(p, filepath.Join(r.dir, p.Metadata.UID, "root"), volumes, r.log)
	}
	index, err := strconv.Atoi(cmp.Or(p.Metadata.Labels["apps.kubernetes.io/pod-index"], "0"))
	if err != nil {
		return err
	}
	binding := object{"metadata": object{"name": c.name}, "target": object{"kind": "Node", "name": fmt.Sprint("node-", index%zones)}}
	return call("POST", p.path("pods", c.name)+"/binding", binding, nil)
}
