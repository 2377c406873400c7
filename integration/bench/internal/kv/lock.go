package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/chord-plugin/chord-plugin/backend"
)

// lockTTL outlasts any run, so that no lock has to be renewed.
const lockTTL = 12 * time.Hour

// errNotHolder is the error of a lock operation whose condition failed.
var errNotHolder = errors.New("the session or lease does not hold the lock")

// Lock is a held lock. Any client of the same store may use it.
type Lock struct {
	Key string
	// Holder is the ID of a session, or of an etcd lease.
	Holder string
}

// Locker is a Store that has locks. All Stores of this package implement it, but the servers of package
// raftkv reject its requests.
type Locker interface {
	Store
	// Lock acquires a key that does not exist yet, and never releases it.
	Lock(ctx context.Context, key string) (Lock, error)
	// PutLocked stores a value in a transaction that fails unless the lock is still held. Current Vault
	// makes every write to Consul this way.
	PutLocked(ctx context.Context, lock Lock, key string, value []byte) error
}

// checkHeld converts the result of a conditional request into an error.
func checkHeld(held bool, err error) error {
	if err == nil && !held {
		return errNotHolder
	}
	return err
}

func (r *ring) Lock(ctx context.Context, key string) (Lock, error) {
	member := r.next()
	sessions, ok := member.(backend.Sessions)
	if !ok {
		return Lock{}, fmt.Errorf("%T has no sessions", member)
	}
	s, err := sessions.CreateSession(ctx, backend.SessionOptions{TTL: lockTTL})
	if err != nil {
		return Lock{}, err
	}
	_, err = member.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: key, Session: s.ID}})
	return Lock{key, s.ID}, err
}

func (r *ring) PutLocked(ctx context.Context, lock Lock, key string, value []byte) error {
	_, err := r.next().Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbCheckSession, Key: lock.Key, Session: lock.Holder},
		{Verb: backend.VerbSet, Key: key, Value: value},
	})
	return err
}

func (c *consul) Lock(ctx context.Context, key string) (Lock, error) {
	var session struct{ ID string }
	if _, err := c.do(ctx, http.MethodPut, "/v1/session/create", fmt.Appendf(nil, `{"TTL": %q}`, lockTTL), &session); err != nil {
		return Lock{}, err
	}
	if session.ID == "" {
		return Lock{}, errors.New("the server has no sessions")
	}
	var held bool
	_, err := c.do(ctx, http.MethodPut, "/v1/kv/"+key+"?acquire="+session.ID, nil, &held)
	return Lock{key, session.ID}, checkHeld(held, err)
}

func (c *consul) PutLocked(ctx context.Context, lock Lock, key string, value []byte) error {
	type verb struct {
		Verb, Key string
		Session   string `json:",omitempty"`
		Value     []byte `json:",omitempty"`
	}
	body, err := json.Marshal([]struct{ KV verb }{
		{verb{Verb: "check-session", Key: lock.Key, Session: lock.Holder}},
		{verb{Verb: "set", Key: key, Value: value}},
	})
	if err != nil {
		return err
	}
	var done struct{ Results []json.RawMessage }
	_, err = c.do(ctx, http.MethodPut, "/v1/txn", body, &done)
	return checkHeld(len(done.Results) > 0, err)
}

func (e etcd) Lock(ctx context.Context, key string) (Lock, error) {
	lease, err := e.Grant(ctx, int64(lockTTL.Seconds()))
	if err != nil {
		return Lock{}, err
	}
	done, err := e.Client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, "", clientv3.WithLease(lease.ID))).Commit()
	return Lock{key, fmt.Sprint(int64(lease.ID))}, checkHeld(err == nil && done.Succeeded, err)
}

func (e etcd) PutLocked(ctx context.Context, lock Lock, key string, value []byte) error {
	lease, err := strconv.ParseInt(lock.Holder, 10, 64)
	if err != nil {
		return err
	}
	done, err := e.Client.Txn(ctx).If(clientv3.Compare(clientv3.LeaseValue(lock.Key), "=", lease)).
		Then(clientv3.OpPut(key, string(value))).Commit()
	return checkHeld(err == nil && done.Succeeded, err)
}

func (g *gateway) Lock(ctx context.Context, key string) (Lock, error) {
	var lease struct{ ID string }
	if err := g.do(ctx, "lease/grant", object{"TTL": int64(lockTTL.Seconds())}, &lease); err != nil {
		return Lock{}, err
	}
	return Lock{key, lease.ID}, g.putIf(ctx,
		object{"key": []byte(key), "target": "MOD", "result": "EQUAL", "mod_revision": "0"},
		object{"key": []byte(key), "lease": lease.ID})
}

func (g *gateway) PutLocked(ctx context.Context, lock Lock, key string, value []byte) error {
	return g.putIf(ctx,
		object{"key": []byte(lock.Key), "target": "LEASE", "result": "EQUAL", "lease": lock.Holder},
		object{"key": []byte(key), "value": value})
}

func (g *gateway) putIf(ctx context.Context, condition, put object) error {
	var done struct{ Succeeded bool }
	err := g.do(ctx, "kv/txn", object{"compare": []object{condition}, "success": []object{{"request_put": put}}}, &done)
	return checkHeld(done.Succeeded, err)
}
