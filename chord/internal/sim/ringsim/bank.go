package ringsim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// accounts are registers whose balances sum to zero, because each transfer credits one account with the
// amount that it debits from another.
var accounts = []string{"\x00account 1", "\x00account 2", "\x00account 3", "\x00account 4"}

// bankClient makes transfers in transactions and audits the accounts. An audit reads all accounts in a
// read-only transaction, a snapshot, a listing or a consistent cut. Each transfer also increments the
// client's own counter register.
type bankClient struct {
	sim   *Sim
	id    int
	until time.Duration
	// begun counts the client's transfers, and acked those that it knows to have committed.
	begun, acked int
	// audited is the highest value of the client's counter that an audit has seen.
	audited int64
}

const bankTimeout = 4 * time.Second

func (t *bankClient) counterKey() string { return fmt.Sprintf("\x00teller %d", t.id) }

// run issues one operation at a time, at nodes that may crash in the meantime.
func (t *bankClient) run() {
	s := t.sim
	if s.kernel.Now > t.until {
		return
	}
	n := s.randomNode()
	over := false
	next := func() {
		if !over {
			over = true
			s.kernel.After(s.kernel.Between(time.Millisecond, 60*time.Millisecond), t.run)
		}
	}
	if n == nil {
		next()
		return
	}
	transfer := s.kernel.Chance(0.6)
	from, to := s.kernel.Rand.IntN(len(accounts)), s.kernel.Rand.IntN(len(accounts)-1)
	if to >= from {
		to++
	}
	n.spawn(bankTimeout, func(p *process) {
		r := txnEnv{fenceEnv{p}}
		if transfer {
			t.begun++
			if t.transfer(n.coordinator(), r, accounts[from], accounts[to], 1+t.begun%7) == nil {
				t.acked++
				s.stats.Transfers++
			}
		} else if err := s.audit(n.coordinator(), r); err != nil && s.violation == nil {
			s.violation = err
		}
		next()
	})
	s.kernel.After(bankTimeout+2*time.Second, next) // in case the node crashes
}

// coordinator returns the transaction coordinator of the node's current incarnation.
func (n *node) coordinator() *txn.Coordinator {
	if n.txns == nil {
		c, err := txn.New(txn.Config{Timeout: 500 * time.Millisecond, Named: n.sim.statusBytes})
		if err != nil {
			panic(err)
		}
		n.txns = c
	}
	return n.txns
}

func balance(data []byte) int64 {
	if len(data) == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(data))
}

// transfer moves an amount between two accounts. After an error the outcome may be indeterminate.
func (t *bankClient) transfer(c *txn.Coordinator, r txnEnv, from, to string, amount int) error {
	tx, err := c.Begin(r, false)
	if err != nil {
		return err
	}
	for _, part := range []struct {
		key string
		by  int
	}{{from, -amount}, {to, amount}, {t.counterKey(), 1}} {
		v, err := tx.Get(r, part.key)
		if err != nil {
			return err
		}
		data := binary.BigEndian.AppendUint64(nil, uint64(balance(v.Data)+int64(part.by)))
		if err := tx.Put(r, part.key, data, 0, 0); err != nil {
			return err
		}
	}
	_, err = tx.Commit(r)
	return err
}

// audit reads all accounts once and returns an error if they violate an invariant. A failed read is not a
// violation.
func (s *Sim) audit(c *txn.Coordinator, r txnEnv) error {
	minCounts := make([]int64, len(s.bankClients))
	for i, t := range s.bankClients {
		minCounts[i] = max(int64(t.acked), t.audited)
	}
	sum, err := s.tally(c, r)
	if err != nil {
		return nil
	}
	s.stats.Audits++
	if sum.total != 0 {
		return fmt.Errorf("the accounts add up to %d at %v", sum.total, s.kernel.Now)
	}
	for i, t := range s.bankClients {
		n := sum.counters[i]
		switch {
		case n == nil:
			continue
		case *n < minCounts[i] || *n > int64(t.begun):
			return fmt.Errorf("client %d has a transfer counter of %d, but %d transfers had committed before the audit and %d have begun", t.id, *n, minCounts[i], t.begun)
		}
		t.audited = max(t.audited, *n)
	}
	return nil
}

// auditResult is what an audit read. Counters that it did not read are nil.
type auditResult struct {
	total    int64
	counters []*int64
}

func (s *Sim) tally(c *txn.Coordinator, r txnEnv) (sum auditResult, err error) {
	sum.counters = make([]*int64, len(s.bankClients))
	how := s.kernel.Rand.IntN(5)
	switch s.seed % 4 { // some runs use a single audit method
	case 1:
		how = 0
	case 3:
		how = 2
	}
	switch how {
	case 0:
		if s.stats.Audits%2 == 1 {
			if err := s.auditNames(r); err != nil {
				return sum, err
			}
		}
		listed, err := r.list("\x00account ")
		if err != nil {
			return sum, err
		}
		for _, item := range listed.Items {
			sum.total += balance(item.Entry.Value)
		}
		return sum, nil
	case 1:
		snapshot, err := c.Snapshot(r, txn.Range{Prefix: "\x00account ", Values: true})
		for i := range snapshot.Keys {
			sum.total += balance(snapshot.Keys[i].Data)
		}
		return sum, err
	case 2:
		return s.tallyCut(r)
	}
	tx, err := c.Begin(r, true)
	if err != nil {
		return sum, err
	}
	for _, key := range accounts {
		v, err := tx.Get(r, key)
		if err != nil {
			return sum, err
		}
		sum.total += balance(v.Data)
	}
	for i, t := range s.bankClients {
		v, err := tx.Get(r, t.counterKey())
		if err != nil {
			return sum, err
		}
		n := balance(v.Data)
		sum.counters[i] = &n
	}
	_, err = tx.Commit(r)
	return sum, err
}

// tallyCut reads the accounts and the clients' counters from a consistent cut.
func (s *Sim) tallyCut(r txnEnv) (sum auditResult, err error) {
	sum.counters = make([]*int64, len(s.bankClients))
	for i := range sum.counters {
		sum.counters[i] = new(int64)
	}
	err = r.save(0, func(it *cut.Item) {
		if slices.Contains(accounts, it.Key) {
			sum.total += balance(it.Value.Data)
		}
		for i, t := range s.bankClients {
			if it.Key == t.counterKey() {
				*sum.counters[i] = balance(it.Value.Data)
			}
		}
	})
	if err == nil {
		s.stats.CutAudits++
	}
	return sum, err
}

// finalAudit checks that, after the last fault, every node can write and audit every account.
func (s *Sim) finalAudit() error {
	if len(s.bankClients) == 0 {
		return nil
	}
	t := s.bankClients[0]
	for _, n := range s.up() {
		var err error
		ended := false
		n.spawn(settleTime, func(p *process) {
			r := txnEnv{fenceEnv{p}}
			for i := range accounts {
				for try := 0; ; try++ {
					t.begun++
					if err = t.transfer(n.coordinator(), r, accounts[i], accounts[(i+1)%len(accounts)], 1); err == nil || try == 20 {
						break
					}
				}
				if err != nil {
					break
				}
				t.acked++
			}
			if err == nil {
				before := s.stats.Audits
				for try := 0; err == nil && s.stats.Audits == before && try < 20; try++ {
					err = s.audit(n.coordinator(), r)
				}
				if err == nil && s.stats.Audits == before {
					err = fmt.Errorf("no audit succeeded")
				}
			}
			ended = true
		})
		for end := s.kernel.Now + settleTime; !ended && s.kernel.Now < end; {
			s.run(20 * time.Millisecond)
		}
		if err != nil || !ended {
			return fmt.Errorf("at node %s after the last fault (ended: %v): %v", n.name, ended, err)
		}
	}
	return nil
}
