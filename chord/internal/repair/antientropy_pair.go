package repair

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// compareEnv is the environment in which an antientropy.Comparison with one partner runs.
type compareEnv struct {
	ctx      context.Context
	repairer *Repairer
	st       *core.RingState
	partner  ring.Member
	limit    *rate.Limiter
}

var _ antientropy.Pair = compareEnv{}

const (
	// rangeKeys is how many keys the partner scans for one range.
	rangeKeys = 1000
	// inFlightAge is the age up to which a ballot's Accepts may still be in flight.
	inFlightAge = 2 * time.Second
)

func (p compareEnv) epoch() uint64 { return p.st.Placement.Configuration().Epoch }

func (p compareEnv) call(t mesh.Type, req, reply any) error {
	ctx, cancel := context.WithTimeout(p.ctx, core.PageTimeout)
	defer cancel()
	return p.repairer.core.Mesh.Call(ctx, p.partner.ID.Node(), t, req, reply)
}

func (p compareEnv) Digest(after string) (*antientropy.Range, error) {
	var theirs DigestReply
	req := DigestRequest{Epoch: p.epoch(), For: p.repairer.core.ID.Bytes(), After: after, Limit: rangeKeys}
	if after == "" {
		req.Fences = p.repairer.fencing.EncodeTable()
	}
	if err := p.call(core.CallDigest, &req, &theirs); err != nil {
		return nil, err
	}
	digest := &antientropy.Range{Next: theirs.Next, More: theirs.More, Hash: theirs.Hash}
	if !barrier.Holds(barrier.RepairFences) {
		return digest, nil
	}
	return digest, p.repairer.fencing.MergeTable(theirs.Fences)
}

// pageRequest builds the request for a page of the keys that the responder shares with requester.
func (p compareEnv) pageRequest(q antientropy.Query, requester ring.ID) *PageRequest {
	return &PageRequest{Epoch: p.epoch(), For: requester.Bytes(), Which: SelectShared, After: q.After, UpTo: q.UpTo, Keys: q.Keys, Limit: rangeKeys}
}

func (p compareEnv) Mine(q antientropy.Query) (*antientropy.Page, error) {
	page, err := p.repairer.onPage(p.ctx, p.pageRequest(q, p.partner.ID))
	return p.chargePage(page, err)
}

func (p compareEnv) Theirs(q antientropy.Query) (*antientropy.Page, error) {
	var page PageReply
	err := p.call(core.CallPage, p.pageRequest(q, p.repairer.core.ID), &page)
	return p.chargePage(&page, err)
}

// chargePage converts a page and charges it to the rate limiter.
func (p compareEnv) chargePage(page *PageReply, err error) (*antientropy.Page, error) {
	if err != nil {
		return nil, err
	}
	cost := int(page.Scanned) * core.KeyCost
	for i := range page.Copies {
		cost += len(page.Copies[i].Key)
	}
	return &antientropy.Page{Notes: page.Copies, Next: page.Next, More: page.More, Scanned: page.Scanned}, core.Throttle(p.ctx, p.limit, cost)
}

func (p compareEnv) Take(keys []string) (copied, left int, err error) {
	if p.repairer.core.DiskFull() {
		return 0, len(keys), nil // left for a later comparison
	}
	n, failed, err := p.repairer.CopyKeys(p.ctx, p.epoch(), p.partner.ID.Node(), p.repairer.core.ID.Node(), keys, p.limit)
	return n, len(failed), err
}

func (p compareEnv) Give(keys []string) (copied, left int, err error) {
	n, failed, err := p.repairer.CopyKeys(p.ctx, p.epoch(), p.repairer.core.ID.Node(), p.partner.ID.Node(), keys, p.limit)
	p.repairer.countGiven(n)
	return n, len(failed), err
}

func (p compareEnv) InFlightSince() uint64 {
	return register.Timestamp(p.repairer.core.Clock.Now().Add(-inFlightAge))
}

func (p compareEnv) Sleep(d time.Duration) error { return core.Sleep(p.ctx, d) }
