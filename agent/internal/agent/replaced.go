package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/activehost"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A ring that its standby has replaced admits no Vault or OpenBao server, which would serve old data and revoke live leases.
// It keeps serving its keys, so that the operator can save what the standby lacks. Package backup finds the promotion.

const (
	// firstLookWait is how long a server waits for a starting node to look for a promotion. An unreachable target must not
	// stop a healthy ring.
	firstLookWait = 3 * time.Second
	// promotionSource is the source of the problem.
	promotionSource = "promotion"
)

const replacedText = "the ring %s has replaced this one, so this one admits no server. " +
	"Make it the standby of that ring: chord-plugin snapshot restore -at latest -standby -replace -identity KEY DIR, with the " +
	"backup key and the snapshot_dir of that ring. If the promotion was only a drill, or that ring's servers are stopped, run chord-plugin snapshot forget -promotion"

const rivalText = "the ring %s was promoted to replace this one, which has kept running, so servers may be active on both. " +
	"Stop those of one ring. If this one stays in service, as after a drill, run chord-plugin snapshot forget -promotion"

// admitServer returns an error if a server must not acquire the lock at a key.
func (n *Node) admitServer(ctx context.Context, key string) error {
	if key != hostkeys.ActiveLock && !strings.HasSuffix(key, "/"+hostkeys.ActiveLock) {
		return nil
	}
	select {
	case <-n.firstLook.Done():
	case <-ctx.Done():
	}
	promotion, _ := backup.ReadPromotion(ctx, n) // The acquisition reports what is wrong with the ring.
	if promotion.By == "" {
		return nil
	}
	return backend.Errorf(backend.NotReady, key, replacedText, promotion.By)
}

func (n *Node) admitServers(ctx context.Context, ops []backend.TxnOp) error {
	for i := range ops {
		if ops[i].Verb != backend.VerbLock {
			continue
		}
		if err := n.admitServer(ctx, ops[i].Key); err != nil {
			return err
		}
	}
	return nil
}

// Txn implements backend.Transactional.
func (n *Node) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if err := n.admitServers(ctx, ops); err != nil {
		return nil, err
	}
	return n.Instance.Txn(ctx, ops)
}

// TxnWithin implements extension.BoundedTransactional.
func (n *Node) TxnWithin(ctx context.Context, ops []backend.TxnOp, treeBytes int) (*backend.TxnResult, error) {
	if err := n.admitServers(ctx, ops); err != nil {
		return nil, err
	}
	return n.Instance.TxnWithin(ctx, ops, treeBytes)
}

// Lock implements backend.Locker.
func (n *Node) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	if err := n.admitServer(ctx, opts.Key); err != nil {
		return nil, err
	}
	return n.Instance.Lock(ctx, opts)
}

// TryLock implements backend.TryLocker.
func (n *Node) TryLock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	if err := n.admitServer(ctx, opts.Key); err != nil {
		return nil, err
	}
	return n.Instance.TryLock(ctx, opts)
}

// followPromotion reports a promotion, and ends the terms that began before the ring learned of it.
func (n *Node) followPromotion(ctx context.Context) {
	defer time.AfterFunc(firstLookWait, n.endFirstLook).Stop()
	for {
		if n.backups.Increments() != nil || n.problems.Has(promotionSource) { // Only a ring with increments has a standby.
			n.checkPromotion(ctx)
		}
		if sleep.For(ctx, clusterPoll) != nil {
			return
		}
	}
}

// checkPromotion ignores errors, because it is repeated, and status reports an unavailable ring anyway.
func (n *Node) checkPromotion(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	promotion, err := backup.ReadPromotion(ctx, n)
	switch {
	case err != nil:
	case promotion.By == "":
		n.reportRival(ctx)
	default:
		n.problems.Put(promotionSource, problem.RingReplaced.New(replacedText, promotion.By))
		_ = activehost.EndTerms(ctx, n.Instance, slices.Concat(n.hostPrefixes, []string{"", hostkeys.ConsulPrefix})...)
	}
}

// reportRival reports a promotion that has not stopped this ring.
func (n *Node) reportRival(ctx context.Context) {
	rival, err := backup.ReadRival(ctx, n)
	switch {
	case err != nil:
	case rival.By == "":
		n.problems.Put(promotionSource)
	default:
		n.problems.Put(promotionSource, problem.StandbyPromoted.New(rivalText, rival.By))
	}
}

// forgetPromotion lets a replaced ring admit servers again, or ends the report of a rival. It also covers a mark that the
// ring has not found yet, as while its target is out of reach.
func (n *Node) forgetPromotion(ctx context.Context) error {
	if err := backup.DismissPromotions(ctx, n); err != nil {
		return err
	}
	n.log.Warn("the ring stays in service, and ignores all earlier promotions of a standby")
	n.problems.Put(promotionSource)
	return nil
}
