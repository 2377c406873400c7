package peers

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// nodeConfig configures a child process that embeds a node of the ring.
type nodeConfig struct {
	// Addr is where the process accepts jobs.
	Addr     string
	Settings map[string]string
	Members  int
}

// runNode opens a node and runs jobs against it, with the clients in this process. A POST to / runs a job,
// and a GET returns once the node is serving. runNode returns only on failure.
func runNode(cfg nodeConfig) error {
	logger := hclog.New(&hclog.LoggerOptions{Output: os.Stderr, Level: hclog.Info})
	node, err := agent.Embed(context.Background(), cfg.Settings, logger, "bench")
	if err != nil {
		return err
	}
	store := kv.NewRing(node)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		if err := waitAlive(r.Context(), node, cfg.Members); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		var j job
		err := json.NewDecoder(r.Body).Decode(&j)
		var done *measure.Result
		if err == nil {
			done, err = runJob(r.Context(), store, j)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(done) // the caller has disconnected
	})
	return errors.Join(http.ListenAndServe(cfg.Addr, mux), store.Close())
}

// startNodes starts a ring of processes that each embed a node and run their own clients.
func startNodes(ctx context.Context, cfg systemConfig) (_ *system, err error) {
	settings, err := ringSettings(cfg)
	if err != nil {
		return nil, err
	}
	addrs, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	s := &servers{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	for i, one := range settings {
		encoded, err := json.Marshal(nodeConfig{Addr: addrs[i], Settings: one, Members: cfg.members})
		if err != nil {
			return nil, err
		}
		if err := s.start(cfg.dir, one["name"], roleNode, string(encoded)); err != nil {
			return nil, err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, addr := range addrs {
		if err := process.Wait(waiting, "a node to serve", func(ctx context.Context) error {
			if err := s.checkAlive(); err != nil {
				return err
			}
			_, err := request(ctx, http.MethodGet, addr, "/", nil)
			return err
		}); err != nil {
			return nil, err
		}
	}
	return &system{
		members: s.members, victim: lastMember(cfg.members), close: s.close,
		runJob: func(ctx context.Context, j job) (*measure.Result, error) { return runJobOnNodes(ctx, addrs, j) },
	}, nil
}

// runJobOnNodes spreads a job's clients over the nodes. If the job measures a gap, all clients run on the
// first node, so that one process observes all of it, and none of them dies with a member.
func runJobOnNodes(ctx context.Context, addrs []string, j job) (*measure.Result, error) {
	w, _ := findWorkload(j.Workload) // the node reports an unknown workload
	if w.mode == killMember || w.beside != "" {
		addrs = addrs[:1]
	}
	parts := make([]*measure.Result, min(len(addrs), j.Clients))
	errs := make([]error, len(parts))
	var wg sync.WaitGroup
	for i := range parts {
		part := j
		part.First = j.First + i*j.Clients/len(parts)
		part.Clients = j.First + (i+1)*j.Clients/len(parts) - part.First
		wg.Go(func() { parts[i], errs[i] = runJobOnNode(ctx, addrs[i], part) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if len(parts) == 1 {
		return parts[0], nil
	}
	return measure.Merge(parts...), nil
}

func runJobOnNode(ctx context.Context, addr string, j job) (*measure.Result, error) {
	body, err := json.Marshal(j)
	if err != nil {
		return nil, err
	}
	response, err := request(ctx, http.MethodPost, addr, "/", body)
	if err != nil {
		return nil, err
	}
	done := &measure.Result{}
	return done, json.Unmarshal(response, done)
}

// request sends an HTTP request to a member's process and returns the response body.
func request(ctx context.Context, method, addr, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // the body has been read, or has failed
	response, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s returned %s: %s", addr, resp.Status, response)
	}
	return response, err
}
