package raftkv

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/hashicorp/raft"
)

var errNotReady = errors.New("this member is not the leader")

func (m *member) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status/leader", func(w http.ResponseWriter, _ *http.Request) {
		_, id := m.raft.LeaderWithID()
		if m.raft.State() == raft.Leader && !m.ready.Load() {
			id = "" // not ready yet
		}
		respond(w, id, nil)
	})
	mux.HandleFunc("GET /v1/kv/{key...}", m.read)
	mux.HandleFunc("PUT /v1/kv/{key...}", m.put)
	mux.HandleFunc("PUT /v1/txn", m.txn)
	return mux
}

func respond(w http.ResponseWriter, what any, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(what) // the caller has disconnected
}

// read serves a linearizable read. The leader has applied every acknowledged write, and a majority confirms
// that it is still the leader.
func (m *member) read(w http.ResponseWriter, r *http.Request) {
	if !m.ready.Load() {
		respond(w, nil, errNotReady)
		return
	}
	if err := m.raft.VerifyLeader().Error(); err != nil {
		respond(w, nil, err)
		return
	}
	key := r.PathValue("key")
	if r.URL.Query().Has("keys") {
		respond(w, m.state.names(key), nil)
		return
	}
	e, ok := m.state.get(key)
	if !ok {
		http.NotFound(w, r)
		return
	}
	type found struct {
		Key         string
		Value       []byte
		ModifyIndex uint64
	}
	respond(w, []found{{key, e.Value, e.Index}}, nil)
}

func (m *member) put(w http.ResponseWriter, r *http.Request) {
	value, err := io.ReadAll(r.Body)
	if err != nil {
		respond(w, nil, err)
		return
	}
	one := write{Key: r.PathValue("key"), Value: value}
	if index := r.URL.Query().Get("cas"); index != "" {
		one.If = true
		if one.Index, err = strconv.ParseUint(index, 10, 64); err != nil {
			respond(w, nil, fmt.Errorf("cas: %w", err))
			return
		}
	}
	held, err := m.apply(command{[]write{one}})
	respond(w, held, err)
}

func (m *member) txn(w http.ResponseWriter, r *http.Request) {
	type operation struct {
		KV struct {
			Verb, Key string
			Value     []byte
		}
	}
	var ops []operation
	if err := json.NewDecoder(r.Body).Decode(&ops); err != nil {
		respond(w, nil, err)
		return
	}
	type result struct{ KV struct{ Key string } }
	var done struct{ Results []result }
	var c command
	for _, op := range ops {
		if op.KV.Verb != "set" {
			respond(w, nil, fmt.Errorf("unsupported verb %q: only set is implemented", op.KV.Verb))
			return
		}
		c.Writes = append(c.Writes, write{Key: op.KV.Key, Value: op.KV.Value})
		done.Results = append(done.Results, result{struct{ Key string }{op.KV.Key}})
	}
	_, err := m.apply(c)
	respond(w, done, err)
}

// apply replicates a command and reports whether its conditions held.
func (m *member) apply(c command) (held bool, err error) {
	data, err := encode(c)
	if err != nil {
		return false, err
	}
	done := m.raft.Apply(data, 0)
	if err := done.Error(); err != nil {
		return false, err
	}
	switch v := done.Response().(type) {
	case bool:
		return v, nil
	case error:
		return false, v
	default:
		return false, fmt.Errorf("unexpected result of a command: %v", v)
	}
}
