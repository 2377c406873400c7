package vaultbench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// request sends a request to the active server.
func (s *system) request(ctx context.Context, token, method, path string, body []byte) error {
	return s.requestAt(ctx, s.active, token, method, path, body)
}

// requestAt sends a request to any server. Like Vault's own client, it reuses connections.
func (s *system) requestAt(ctx context.Context, server *vaultfleet.Server, token, method, path string, body []byte) error {
	url := "http://" + server.Addr + "/v1/" + path
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if token != "" {
		r.Header.Set("X-Vault-Token", token)
	}
	res, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }() // the body has been read
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK && res.StatusCode != http.StatusNoContent {
		err = fmt.Errorf("%s %s: %s: %s", method, url, res.Status, text)
	}
	return err
}

// measure runs a workload for Config.Time.
func (s *system) measure(ctx context.Context, w workload) (metrics, error) {
	before, err := s.cpuTime()
	if err != nil {
		return metrics{}, err
	}
	load := measure.Load{Clients: s.cfg.Clients, Duration: s.cfg.Time}
	if w.oneClient {
		load.Clients = 1
	}
	result, err := load.Run(ctx, func(ctx context.Context, _, _ int) error { return w.do(s, ctx) })
	if err != nil {
		return metrics{}, err
	}
	after, err := s.cpuTime()
	return metrics{
		rate:          result.Rate(),
		cpu:           measure.Millis(after-before) / float64(result.Count()),
		medianLatency: measure.Millis(result.Latency.Percentile(50)),
	}, err
}
