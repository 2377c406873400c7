package kv

import (
	"context"
	"errors"
	"sync/atomic"
)

// router chooses the member for each request.
type router interface {
	next(ctx context.Context) (addr string, err error)
	// failed reports that a request to addr has failed.
	failed(addr string)
}

// roundRobin routes requests to each member in turn.
type roundRobin struct {
	addrs []string
	n     atomic.Uint64
}

func (t *roundRobin) next(context.Context) (string, error) {
	return t.addrs[t.n.Add(1)%uint64(len(t.addrs))], nil
}

func (t *roundRobin) failed(string) {}

// leaderRouter routes requests to the leader, because followers would reject them.
type leaderRouter struct {
	addrs []string
	// queryLeader asks a member for the leader's address, which is empty if the member does not know it.
	queryLeader func(ctx context.Context, addr string) (string, error)
	known       atomic.Pointer[string]
}

func (l *leaderRouter) next(ctx context.Context) (string, error) {
	if known := l.known.Load(); known != nil {
		return *known, nil
	}
	last := errors.New("no leader")
	for _, addr := range l.addrs {
		leads, err := l.queryLeader(ctx, addr)
		if err != nil {
			last = err
		} else if leads != "" {
			l.known.Store(&leads)
			return leads, nil
		}
	}
	return "", last
}

func (l *leaderRouter) failed(addr string) {
	if known := l.known.Load(); known != nil && *known == addr {
		l.known.CompareAndSwap(known, nil)
	}
}
