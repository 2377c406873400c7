package bootstrap

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// A founder is one of the members that bootstrap a ring.
type founder struct {
	id   ring.ID
	name string
}

// refusedError is a founder's rejection of a PrepareRequest.
type refusedError struct {
	reason string
	above  register.Ballot // the next attempt must exceed this ballot
}

func (e *refusedError) Error() string { return e.reason }

// bootstrapRing proposes a ring of exactly the members in set, which is sorted by ID, and activates it.
func (b *Bootstrapper) bootstrapRing(set []founder) error {
	conf, err := propose(set, b.acceptor.nextBallot(register.Timestamp(b.core.Wall()), b.core.ID.Node()), b.opts.Replicas,
		func(f founder, req *PrepareRequest) (p PrepareReply, err error) {
			err = b.callFounder(f.id.Node(), core.CallPrepareRing, req, &p, func() error { p = *b.onPrepareRing(req); return nil })
			return p, err
		},
		func(f founder, req *AcceptRequest) error {
			return b.callFounder(f.id.Node(), core.CallAcceptRing, req, nil, func() error { return b.onAcceptRing(req) })
		})
	if err != nil {
		if r := (*refusedError)(nil); errors.As(err, &r) {
			b.acceptor.observe(r.above)
		}
		if errors.Is(err, mesh.ErrNoRoute) {
			err = fmt.Errorf("%w; mesh connections (TCP): %s", err, strings.Join(b.core.Mesh.Awaiting(), "; "))
		}
		return fmt.Errorf("bootstrapping the ring: %w", err)
	}
	return b.activate(conf)
}

// callFounder sends a request to a founder, or runs local if the founder is this node.
func (b *Bootstrapper) callFounder(to ring.Node, t mesh.Type, req, resp any, local func() error) error {
	if to == b.core.ID.Node() {
		return local()
	}
	ctx, cancel := context.WithTimeout(b.core.Context(), proposalTimeout)
	defer cancel()
	return b.core.Mesh.Call(ctx, to, t, req, resp)
}

// propose runs the proposer's side of the bootstrap at ballot b, for a ring of exactly the members in set,
// which is sorted by ID. It contacts them one at a time, because they must accept in that order (see
// vote.go). It returns the chosen configuration.
func propose(set []founder, b register.Ballot, replicas int,
	prepare func(founder, *PrepareRequest) (PrepareReply, error), accept func(founder, *AcceptRequest) error,
) (*ring.Configuration, error) {
	req := PrepareRequest{Ballot: b, Replicas: replicas}
	for _, f := range set {
		req.Set = append(req.Set, f.id)
	}
	conf := &ring.Configuration{RingID: newRingID(), Epoch: 1, Level: ring.Level}
	if conf.New.Replicas = replicas; replicas == 0 {
		conf.New.Replicas = ring.MaxReplicas
	}
	var best register.Ballot
	var accepted *ring.Configuration
	for _, f := range set {
		p, err := prepare(f, &req)
		if err != nil {
			return nil, fmt.Errorf("request to %q: %w", f.name, err)
		}
		if p.Refused != "" {
			return nil, &refusedError{p.Refused, p.Above}
		}
		var m ring.Member
		if err := json.Unmarshal(p.Member, &m); err != nil || m.ID != f.id {
			return nil, fmt.Errorf("%q answered with a different member's identity", f.name)
		}
		conf.New.Members = append(conf.New.Members, m)
		conf.Level = min(conf.Level, p.Level)
		if len(p.Accepted) > 0 && best.Less(p.At) {
			c, err := ring.DecodeConfiguration(p.Accepted)
			if err != nil {
				return nil, fmt.Errorf("%q: %w", f.name, err)
			}
			best, accepted = p.At, c
		}
	}
	conf.DropIncompleteZones()
	if accepted != nil {
		conf = accepted
	}
	conf.Sort()
	if err := conf.Validate(); err != nil {
		return nil, err
	}
	acceptReq := AcceptRequest{Ballot: b, Configuration: conf.Encode()}
	for _, f := range set {
		if err := accept(f, &acceptReq); err != nil {
			return nil, fmt.Errorf("%q rejected the configuration: %w", f.name, err)
		}
	}
	acceptReq.Chosen = true
	for _, f := range set {
		_ = accept(f, &acceptReq) // a founder that misses this fetches the configuration itself
	}
	return conf, nil
}

func newRingID() ring.RingID {
	var b [16]byte
	rand.Read(b[:])
	return ring.RingID(hex.EncodeToString(b[:]))
}
