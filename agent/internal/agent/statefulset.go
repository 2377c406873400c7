package agent

import (
	"context"
	"fmt"
	"net"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent/internal/kube"
)

// kubernetesAddr returns the address of the API server that Kubernetes gives to every container, or "".
func kubernetesAddr(environ []string) string {
	host, port := Lookup(environ, "KUBERNETES_SERVICE_HOST"), Lookup(environ, "KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return ""
	}
	return net.JoinHostPort(host, port)
}

// checkStatefulSet rejects settings that do not fit a pod of a StatefulSet.
func (c *Config) checkStatefulSet() error {
	switch label := c.label("statefulset"); {
	case c.statefulSet == "":
	case c.place != Standalone || c.node.DataDir == "":
		return fmt.Errorf("%s: only for an agent with data_dir; remove it", label)
	case kube.Ordinal(c.statefulSet, c.node.Name) < 0:
		return fmt.Errorf("%s: the node's name is %q; set name to that of its pod, such as %s-0", label, c.node.Name, c.statefulSet)
	case c.leaveOnStop == leaveAlways, c.leaveOnStop == leaveAuto:
		return fmt.Errorf("%s: conflicts with %s, which would leave the ring at a restart; remove one of them", label, c.source("leave_on_stop"))
	case c.given("expect") && !c.given("seeds"):
		return fmt.Errorf("%s: determines expect unless seeds is set; remove %s", label, c.source("expect"))
	case c.kubernetesAddr == "":
		return fmt.Errorf("%s: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set; run the agent in a pod, or remove it", label)
	}
	return nil
}

// discoverPod returns the agent's pod, and derives seeds and expect from it. It returns nil without the setting
// statefulset.
func (c *Config) discoverPod(log hclog.Logger) *kube.Pod {
	if c.statefulSet == "" {
		return nil
	}
	api := kube.API{Addr: c.kubernetesAddr, Dir: kube.AccountDir, Set: c.statefulSet, DataDir: c.node.DataDir}
	pod := &kube.Pod{Set: c.statefulSet, Name: c.node.Name, Replicas: api.Replicas, Volumes: api.Volumes, Log: log.Named("kubernetes")}
	if !c.given("seeds") {
		_, port, _ := net.SplitHostPort(c.node.GossipAddr) // validated when it was set
		c.node.Seeds, c.node.Expect = pod.Discover(context.Background(), port, maxSeeds)
		c.names.add(false, c.node.Seeds...)
	}
	return pod
}

// followStatefulSet runs kube.Pod.Follow until the node is closed.
func (n *Node) followStatefulSet(c *Config) {
	if n.pod == nil {
		return
	}
	n.pod.Problems = &n.problems
	observe := n.SetIntendedMembers
	if c.given("intended_members") {
		observe = func(int) {}
	}
	n.restart = make(chan error, 1)
	n.serving.Go(func() {
		if err := n.pod.Follow(n.ctx, n.Instance, observe); err != nil {
			n.restart <- err
		}
	})
}

// Restart returns a channel that receives the reason if the agent must exit, so that Kubernetes restarts it.
func (n *Node) Restart() <-chan error { return n.restart }
