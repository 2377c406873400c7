// Command consul stands in for Consul's binary in the tests of HashiCorp's Go client. It runs a
// chord-plugin agent with the ports and node name that a test asks for. The environment variable
// CHORD_PLUGIN holds the path of the chord-plugin binary.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// consulVersion is the version of Consul that the agent's responses are compared with.
	consulVersion = "1.22.0"
	// stopTimeout is how long the agent may take to stop.
	stopTimeout = 8 * time.Second
)

// configuration holds the relevant fields of the Consul configuration file that a test writes.
type configuration struct {
	NodeName string `json:"node_name"`
	Ports    struct {
		DNS     int `json:"dns"`
		HTTP    int `json:"http"`
		SerfLAN int `json:"serf_lan"`
		Server  int `json:"server"`
	} `json:"ports"`
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "consul:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 2 && args[0] == "version":
		_, err := fmt.Printf(`{"Version":%q}`, consulVersion)
		return err
	case len(args) == 3 && args[0] == "agent" && args[1] == "-config-file":
		text, err := os.ReadFile(args[2])
		if err != nil {
			return err
		}
		var c configuration
		if err := json.Unmarshal(text, &c); err != nil {
			return fmt.Errorf("%s: %w", args[2], err)
		}
		return agent(c)
	}
	return fmt.Errorf("the chord-plugin stand-in for Consul does not support %q", strings.Join(args, " "))
}

// agent runs a chord-plugin agent until it exits or this process receives a signal.
func agent(c configuration) error {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	at := func(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
	p, err := process.Start(process.Config{
		Path: os.Getenv("CHORD_PLUGIN"), Env: []string{"PATH=" + os.Getenv("PATH")}, Out: os.Stderr,
		Args: []string{"agent", "-memory", "-name", c.NodeName, "-http-addr", at(c.Ports.DNS), "-gossip-addr", at(c.Ports.SerfLAN), "-mesh-addr", at(c.Ports.Server)},
	})
	if err != nil {
		return fmt.Errorf("start the agent: %w", err)
	}
	server := &http.Server{Addr: at(c.Ports.HTTP), Handler: newProxy(at(c.Ports.DNS))}
	served := make(chan error, 1)
	go func() { served <- server.ListenAndServe() }()
	select {
	case <-ctx.Done():
	case <-p.Done():
	case err = <-served:
	}
	err = errors.Join(err, p.Signal(syscall.SIGTERM), p.Await(stopTimeout))
	return errors.Join(err, server.Close())
}

// newProxy forwards all requests to the agent, except the one for the CA roots of Consul's service mesh.
// The test harness waits for a root before each test, but none of the tests uses it.
func newProxy(agent string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/agent/connect/ca/roots", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"ActiveRootID":"none","Roots":[{}]}`)) // the harness retries
	})
	target := &url.URL{Scheme: "http", Host: agent}
	mux.Handle("/", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }})
	return mux
}
