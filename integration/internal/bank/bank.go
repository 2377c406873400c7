// Package bank is a bank-transfer workload that checks transactions for strict serializability. Tellers
// transfer money between accounts, with every kind of transaction and at all members of a ring, while
// readers take snapshots of all accounts.
//
// This package serves the project's own tests, and is not for users.
//
// Each teller has a key of its own, its mark, to which it writes the number of each transfer in the same
// transaction. The marks in a snapshot therefore determine which transfers it contains, and the balances
// must match. A teller also uses its mark to resolve an indeterminate transfer, and to make sure that one
// that has not committed never will.
package bank

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
)

const (
	// bankPrefix is the prefix of all accounts and marks, and marksPrefix the prefix of the marks.
	bankPrefix  = "bank/"
	marksPrefix = bankPrefix + "marks/"
	// deposit is the initial balance of each account.
	deposit = 100
	// retryPause is how long a worker waits after a failure.
	retryPause = 50 * time.Millisecond
)

// Config configures the workload. Accounts and tellers together must not exceed backend.MaxTxnOps, so that
// one transaction can read them all.
type Config struct {
	// Seed makes each worker's random choices reproducible, but not their interleaving.
	Seed uint64
	// Branches is the number of prefixes that the accounts are spread over. Default: 4.
	Branches int
	// Accounts is the maximum number of accounts per branch. Default: 4.
	Accounts int
	// Tellers is the number of workers that transfer money. Default: 4.
	Tellers int
	// Readers is the number of workers that take snapshots. Default: 2.
	Readers int
	// Shifts is the number of pairs of doctors in the write skew check, and of the workers that change who
	// is on duty. Default: 2.
	Shifts int
	// Think is a worker's longest pause between two transactions; the average is half of it. Default: 10
	// ms.
	Think time.Duration
	// Timeout is the deadline of a transaction. Default: 5 s.
	Timeout time.Duration
}

// Bank is a running workload of tellers, readers and doctors.
type Bank struct {
	*crew.Crew
	cfg     Config
	names   []string       // the keys of all accounts
	account map[string]int // account number by key
	tellers []*teller

	mu          sync.Mutex
	snapshots   []snapshot
	shifts      int // number of committed shift changes
	shiftChecks int // number of times that the doctors were checked
}

// Open creates the accounts through the first target, and runs the workload against all targets until Stop.
// Every target must implement backend.Transactional. The workload needs exclusive use of the prefixes
// "bank/" and "shifts/".
func Open(ctx context.Context, cfg Config, targets ...crew.Target) (*Bank, error) {
	cfg.Branches = cmp.Or(cfg.Branches, 4)
	cfg.Accounts = cmp.Or(cfg.Accounts, 4)
	cfg.Tellers = cmp.Or(cfg.Tellers, 4)
	cfg.Readers = cmp.Or(cfg.Readers, 2)
	cfg.Shifts = cmp.Or(cfg.Shifts, 2)
	cfg.Think = cmp.Or(cfg.Think, 10*time.Millisecond)
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	b := &Bank{Crew: crew.New(targets...), cfg: cfg, account: map[string]int{}}
	for branch := range cfg.Branches {
		for n := range cfg.Accounts {
			name := fmt.Sprintf("%s%02d", branchPrefix(branch), n)
			b.account[name] = len(b.names)
			b.names = append(b.names, name)
		}
	}
	for id := range cfg.Tellers {
		b.tellers = append(b.tellers, &teller{bank: b, id: id, rng: b.rng(id)})
	}
	if err := b.initialize(ctx, targets[0]); err != nil {
		return nil, fmt.Errorf("create the accounts at %s: %w", targets[0].Name, err)
	}
	for _, t := range b.tellers {
		b.startWorker(t.rng, t.transfer)
	}
	for i := range cfg.Readers {
		rng := b.rng(cfg.Tellers + i)
		b.startWorker(rng, func(at crew.Target) { b.read(rng, at) })
	}
	for i := range cfg.Shifts {
		rng := b.rng(cfg.Tellers + cfg.Readers + i)
		b.startWorker(rng, func(at crew.Target) { b.changeShift(rng, at) })
	}
	return b, nil
}

func branchPrefix(n int) string { return fmt.Sprintf("%s%02d/", bankPrefix, n) }

func markKey(teller int) string { return fmt.Sprintf("%s%02d", marksPrefix, teller) }

func (b *Bank) rng(worker int) *rand.Rand { return rand.New(rand.NewPCG(b.cfg.Seed, uint64(worker))) }

// startWorker starts a goroutine that calls do repeatedly, each time with a random target.
func (b *Bank) startWorker(rng *rand.Rand, do func(crew.Target)) {
	b.Go(func() {
		for b.Pause(time.Duration(rng.Int64N(int64(b.cfg.Think)))) {
			if at, ok := b.Any(rng); ok {
				do(at)
			} else if !b.Pause(retryPause) {
				return
			}
		}
	})
}

// initialize creates the accounts, the marks and the shifts.
func (b *Bank) initialize(ctx context.Context, at crew.Target) error {
	var ops []backend.TxnOp
	create := func(key, value string) {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbCAS, Key: key, Value: []byte(value)})
	}
	for _, name := range b.names {
		create(name, strconv.Itoa(deposit))
	}
	for id := range b.tellers {
		create(markKey(id), "0")
	}
	for pair := range b.cfg.Shifts {
		create(doctorKey(pair, 0), onDuty)
		create(doctorKey(pair, 1), onDuty)
	}
	maybeCreated := false
	for {
		_, err := transactional(at).Txn(ctx, ops)
		switch code := backend.CodeOf(err); {
		case err == nil, maybeCreated && code == backend.Conflict: // this attempt or an earlier one succeeded
			return nil
		case code == backend.UnknownOutcome:
			maybeCreated = true
		case code != backend.TxnConflict && !crew.Nothing(code):
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryPause):
		}
	}
}

func transactional(at crew.Target) backend.Transactional {
	return at.Backend.(backend.Transactional)
}

// inTx runs do in an interactive transaction and commits it, or rolls it back if do fails. committing
// reports whether err comes from the commit, in which case the transaction may still have taken effect.
func (b *Bank) inTx(at crew.Target, opts backend.TxOptions, do func(context.Context, backend.Tx) error) (committing bool, err error) {
	ctx, cancel := crew.Call(b.cfg.Timeout)
	defer cancel()
	tx, err := transactional(at).Begin(ctx, opts)
	if err != nil {
		return false, err
	}
	if err := do(ctx, tx); err != nil {
		// If the member has died, the transaction is gone and the rollback fails in the same way.
		if end := tx.Rollback(ctx); end != nil && !b.isCleanFailure(end) && backend.CodeOf(end) != backend.UnknownOutcome {
			b.WentWrong("rollback at %s: %v", at.Name, end)
		}
		return false, err
	}
	return true, tx.Commit(ctx)
}

// errSkip means that the values read do not allow the intended transaction.
var errSkip = errors.New("transaction skipped")

// isCleanFailure reports whether err is an acceptable failure that leaves no effect. A member that
// restarted during the transaction returns TxnDone.
func (b *Bank) isCleanFailure(err error) bool {
	switch code := backend.CodeOf(err); code {
	case backend.Conflict, backend.TxnConflict, backend.TxnDone:
		return true
	default:
		return errors.Is(err, errSkip) || crew.Nothing(code)
	}
}

// balance returns the balance in an account's entry, or 0 for nil.
func balance(e *backend.Entry) (int, error) {
	if e == nil {
		return 0, nil
	}
	n, err := strconv.Atoi(string(e.Value))
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("account %q holds %q, which no teller wrote", e.Key, e.Value)
	}
	return n, nil
}

// isMark reports whether key is a mark, and of which teller.
func (b *Bank) isMark(key string) (teller int, ok bool) {
	after, ok := strings.CutPrefix(key, marksPrefix)
	if !ok {
		return 0, false
	}
	teller, err := strconv.Atoi(after)
	return teller, err == nil && teller < b.cfg.Tellers
}
