package cliffs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// ring is a ring of plugins, with this process as their host.
type ring struct {
	configs []plugin.Config
	nodes   []*plugin.Client // the first ones of configs
}

// newRing prepares a ring. If client is set, its first node is a client node.
func newRing(binary, dir string, members int, client bool) (*ring, error) {
	nodes := members
	if client {
		nodes++
	}
	addrs, err := process.FreeAddrs(3 * nodes)
	if err != nil {
		return nil, err
	}
	r := &ring{}
	for i := range nodes {
		name := fmt.Sprint("n", i)
		settings := map[string]string{
			"name": name, "profile": "lan", "seeds": strings.Join(addrs[nodes-members:nodes], ","),
			"gossip_addr": addrs[i], "mesh_addr": addrs[nodes+i], "http_addr": addrs[2*nodes+i],
		}
		if client && i == 0 {
			settings["role"] = "client"
		} else {
			settings["data_dir"], settings["expect"] = filepath.Join(dir, name), fmt.Sprint(members)
		}
		r.configs = append(r.configs, plugin.Config{Path: binary, Configuration: settings, StartTimeout: 3 * time.Minute})
	}
	return r, nil
}

func (r *ring) start(ctx context.Context) error {
	for _, cfg := range r.configs[len(r.nodes):] {
		node, err := plugin.Open(ctx, cfg)
		if err != nil {
			return err
		}
		r.nodes = append(r.nodes, node)
	}
	return awaitServing(ctx, r, len(r.nodes))
}

// awaitServing waits until a write succeeds at each node.
func awaitServing(ctx context.Context, s system, nodes int) (err error) {
	for i := 0; i < nodes && err == nil; i++ {
		err = process.Wait(ctx, "a node to serve", func(ctx context.Context) error { return s.set(ctx, i, 0, "ready") })
	}
	return err
}

func (r *ring) stopLast() error {
	last := r.nodes[len(r.nodes)-1]
	r.nodes = r.nodes[:len(r.nodes)-1]
	return last.Close()
}

func (r *ring) close() (err error) {
	for len(r.nodes) > 0 {
		stopErr := r.stopLast()
		if backend.CodeOf(stopErr) != backend.NoQuorum { // One of these stops takes the quorum from the rest.
			err = errors.Join(err, stopErr)
		}
	}
	return err
}

func (r *ring) pids() (pids []int) {
	for _, n := range r.nodes {
		pids = append(pids, n.PID())
	}
	return pids
}

var framesSent = regexp.MustCompile(`(?m)^chord_mesh_frames_sent\S* (\S+)`)

// messages returns how many messages the running nodes have sent.
func (r *ring) messages(ctx context.Context) (sum float64, _ error) {
	for _, cfg := range r.configs[:len(r.nodes)] {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+cfg.Configuration["http_addr"]+"/v1/agent/metrics?format=prometheus", nil)
		if err != nil {
			return 0, err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return 0, err
		}
		text, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			return 0, err
		}
		for _, match := range framesSent.FindAllSubmatch(text, -1) {
			n, err := strconv.ParseFloat(string(match[1]), 64)
			if err != nil {
				return 0, err
			}
			sum += n
		}
	}
	return sum, nil
}

func (r *ring) txn(ctx context.Context, node int, ops ...backend.TxnOp) error {
	_, err := r.nodes[node].Txn(ctx, ops)
	return err
}

func (r *ring) set(ctx context.Context, node int, ttl time.Duration, keys ...string) error {
	var ops []backend.TxnOp
	for _, key := range keys {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: newValue(), ExpiresAfter: ttl})
	}
	return r.txn(ctx, node, ops...)
}

func (r *ring) remove(ctx context.Context, keys ...string) error {
	var ops []backend.TxnOp
	for _, key := range keys {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: key})
	}
	return r.txn(ctx, 0, ops...)
}

func (r *ring) count(ctx context.Context, prefix string) (int, error) {
	page, err := r.nodes[0].List(ctx, backend.ListQuery{Prefix: prefix})
	if err != nil {
		return 0, err
	}
	return len(page.Items), nil
}

func (r *ring) has(ctx context.Context, node int, key string) (bool, error) {
	e, err := r.nodes[node].Get(ctx, key, backend.GetOptions{Stale: true})
	return e != nil, err
}

func (r *ring) hold(ctx context.Context, key string, ttl time.Duration) (*lock, error) {
	s, err := r.nodes[0].CreateSession(ctx, backend.SessionOptions{TTL: ttl, Behavior: backend.BehaviorDelete})
	if err != nil {
		return nil, err
	}
	return &lock{
		renew: func(ctx context.Context) error {
			_, err := r.nodes[0].RenewSession(ctx, s.ID)
			return err
		},
		put: func(ctx context.Context, data string) error {
			return r.txn(ctx, 0, backend.TxnOp{Verb: backend.VerbCheckSession, Key: key, Session: s.ID}, backend.TxnOp{Verb: backend.VerbSet, Key: data, Value: newValue()})
		},
	}, r.txn(ctx, 0, backend.TxnOp{Verb: backend.VerbLock, Key: key, Session: s.ID})
}

// listAndWrite commits a transaction that makes a listing and writes another key.
func (r *ring) listAndWrite(ctx context.Context, q backend.ListQuery) error {
	tx, err := r.nodes[0].Begin(ctx, backend.TxOptions{})
	if err != nil {
		return err
	}
	_, err = tx.List(ctx, q)
	return errors.Join(err, tx.Put(ctx, "listed", nil, backend.PutOptions{}), tx.Commit(ctx))
}
