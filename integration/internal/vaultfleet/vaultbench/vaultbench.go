// Package vaultbench measures the throughput of three real Vault or OpenBao servers on up to four kinds of
// storage: their own Raft storage, the adapter, Vault's stock "consul" storage pointed at a ring of agents, and the
// agents' PostgreSQL socket.
//
// This package serves the project's own tests, and is not for users.
//
// `bench vault` runs it at full size. Its smoke test is in integration/hosts/vault, where Vault is built.
package vaultbench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Config describes a run.
type Config struct {
	// Vault and Plugin are the absolute paths of the server and of chord-plugin. Required.
	Vault, Plugin string
	// Dir holds the data, configuration files and logs. It must exist, and the caller removes it. Required.
	Dir string
	// In each of Rounds rounds, Clients closed-loop clients send requests to the active server for Time.
	// Secrets secrets are written beforehand. All must be positive.
	Clients, Rounds, Secrets int
	Time                     time.Duration
	// Storages is a comma-separated list of raft, adapter, stock and socket, or "all". Default: the first three.
	Storages string
	// Workloads is a comma-separated list of serial-writes, writes, busy-writes, reads, spread-reads, encryptions,
	// v1-writes, certificates, serial-logins, logins and lists, or "all". Default: writes and reads.
	Workloads string
	// Stanza holds extra lines for the adapter's storage stanza; see vaultfleet.Config. Default: none.
	Stanza string
	// Delay is the one-way delay between the servers, and between their agents. Default: none.
	Delay time.Duration
	// WaitForVoters delays the first round until all servers on Raft storage are voters, which takes ten
	// seconds or more. Without it, Raft may commit the first writes on one server alone.
	WaitForVoters bool
	// Progress receives each result as soon as it is measured.
	Progress io.Writer
}

// Run runs the benchmark and returns a Markdown table.
func Run(ctx context.Context, cfg Config) (table string, err error) {
	kinds, workloads, err := cfg.selection()
	if err != nil {
		return "", err
	}
	var all []*system
	defer func() {
		for _, s := range all {
			err = errors.Join(err, s.close())
		}
	}()
	for _, k := range kinds {
		s, err := startSystem(ctx, &cfg, k, workloads)
		if s != nil {
			all = append(all, s)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", k.name, err)
		}
	}
	for _, s := range all {
		if cfg.WaitForVoters && s.kind.joins {
			if err := s.waitVoters(ctx); err != nil {
				return "", fmt.Errorf("%s: %w", s.kind.name, err)
			}
		}
	}
	var rounds []round
	for n := range cfg.Rounds {
		r := round{}
		for _, w := range workloads {
			for i := range all {
				s := all[(i+n)%len(all)] // rotate the order between rounds
				f, err := s.measure(ctx, w)
				if err != nil {
					return "", fmt.Errorf("%s, %s: %w", s.kind.name, w.name, err)
				}
				r[resultKey{w.name, s.kind.name}] = f
				fmt.Fprintf(cfg.Progress, "round %d: %s, %s: %.0f/s, %.2f ms of CPU each, median latency %.2f ms\n", n+1, s.kind.name, w.name, f[rate], f[cpu], f[medianLatency])
			}
		}
		rounds = append(rounds, r)
	}
	return resultTable(kinds, workloads, rounds).Markdown(), nil
}
