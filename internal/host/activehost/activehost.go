// Package activehost lets any node find the active Vault or OpenBao servers that use the ring through an agent's
// PostgreSQL socket. The ring lists their prefixes, and the session that holds a cluster's lock names the agent.
package activehost

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const (
	// prefixesJob names the list of prefixes in the ring.
	prefixesJob = "host-prefixes"
	// maxPrefixes bounds that list. Further clusters work, but only their own agents show them.
	maxPrefixes = 16
)

// ErrEnding is the error of Holder for a lock whose session has ended, but has yet to release it.
var ErrEnding = errors.New("the active server's session has just ended")

// Locks is the part of a node that tells who holds a lock.
type Locks interface {
	Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error)
	Session(ctx context.Context, id string) (*backend.Session, error)
}

// A Ring is the part of a node that this package needs.
type Ring interface {
	Locks
	JobState(ctx context.Context, job string) (*backend.Entry, error)
	SwapJobState(ctx context.Context, job string, state []byte, index uint64) error
}

// A label is the data of a session.
type label struct {
	Agent   string `json:"agent"`
	Product string `json:"product,omitempty"`
}

// Label returns the data for the session with which an agent holds its server's lock.
func Label(agent, product string) []byte {
	data, _ := json.Marshal(label{agent, product}) // Strings always encode.
	return data
}

// prefixes returns the list and its index, which is 0 if there is none.
func prefixes(ctx context.Context, ring Ring) (all []string, index uint64, err error) {
	e, err := ring.JobState(ctx, prefixesJob)
	if e == nil {
		return nil, 0, err
	}
	_ = json.Unmarshal(e.Value, &all) // register replaces a list that cannot be read.
	return all, e.ModifyIndex, nil
}

// register adds a prefix to the list that has the given index. If that is full, it drops the prefixes without a lock.
func register(ctx context.Context, ring Ring, all []string, index uint64, prefix string) {
	all = slices.Clone(all)
	if len(all) >= maxPrefixes {
		all = slices.DeleteFunc(all, func(other string) bool {
			lock, err := ring.Get(ctx, other+hostkeys.ActiveLock, backend.GetOptions{})
			return err == nil && lock == nil
		})
	}
	if len(all) >= maxPrefixes {
		return
	}
	state, _ := json.Marshal(append(all, prefix))         // Strings always encode.
	_ = ring.SwapJobState(ctx, prefixesJob, state, index) // The next call of Clusters tries again.
}

// Clusters returns the clusters, sorted by prefix. It leaves out those that have no keys.
// own is the prefix of the caller's socket, if it has one, which Clusters adds to the list.
func Clusters(ctx context.Context, ring Ring, own ...string) ([]ringadmin.HostCluster, error) {
	all, index, err := prefixes(ctx, ring)
	if err != nil {
		return nil, err
	}
	for _, prefix := range own {
		if !slices.Contains(all, prefix) {
			register(ctx, ring, all, index, prefix)
			all = append(all, prefix)
		}
	}
	slices.Sort(all)
	var clusters []ringadmin.HostCluster
	for _, prefix := range all {
		lock, err := ring.Get(ctx, prefix+hostkeys.ActiveLock, backend.GetOptions{})
		if err != nil {
			return nil, err
		}
		if lock == nil {
			keyring, err := ring.Get(ctx, prefix+hostkeys.Keyring, backend.GetOptions{})
			if err != nil {
				return nil, err
			}
			if keyring != nil {
				clusters = append(clusters, ringadmin.HostCluster{Prefix: prefix})
			}
			continue
		}
		cluster := ringadmin.HostCluster{Prefix: prefix, Active: lock.Session != ""}
		if cluster.Active {
			holder, err := labelOf(ctx, ring, lock.Session)
			if err != nil && !errors.Is(err, ErrEnding) {
				return nil, err
			}
			cluster.Agent, cluster.Product = holder.Agent, holder.Product
		}
		clusters = append(clusters, cluster)
	}
	return clusters, nil
}

// Holder returns the lock of a cluster, which may be nil, and the name of the agent that holds it for its server. The name
// is empty if the lock is free, or if the active server uses the plugin or Consul's API.
func Holder(ctx context.Context, ring Locks, prefix string) (lock *backend.Entry, agent string, err error) {
	lock, err = ring.Get(ctx, prefix+hostkeys.ActiveLock, backend.GetOptions{})
	if lock == nil || lock.Session == "" {
		return lock, "", err
	}
	holder, err := labelOf(ctx, ring, lock.Session)
	return lock, holder.Agent, err
}

// labelOf returns the label of a session. It is empty if the session belongs to a server that uses the plugin or Consul's API.
func labelOf(ctx context.Context, ring Locks, id string) (label, error) {
	var l label
	session, err := ring.Session(ctx, id)
	if session == nil {
		return l, cmp.Or(err, ErrEnding)
	}
	_ = json.Unmarshal(session.Data, &l)
	return l, nil
}
