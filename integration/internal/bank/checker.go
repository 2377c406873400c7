package bank

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// checker checks snapshots against the committed transfers.
type checker struct {
	b *Bank
	// done holds the marks of each teller's committed transfers, in order. sums[teller][n] is the net
	// change of each account after that teller's first n transfers.
	done [][]int
	sums [][][]int
}

func (b *Bank) newChecker() *checker {
	k := &checker{b: b}
	for _, t := range b.tellers {
		var done []int
		sums := [][]int{make([]int, len(b.names))}
		for i, x := range t.log {
			if x.outcome != committed {
				continue
			}
			sum := slices.Clone(sums[len(sums)-1])
			for account, n := range x.changes {
				sum[account] += n
			}
			done, sums = append(done, i+1), append(sums, sum)
		}
		k.done, k.sums = append(k.done, done), append(k.sums, sums)
	}
	return k
}

// position returns how many transfers a teller had committed when its mark had the given value.
func (k *checker) position(teller, mark int) (int, error) {
	if mark == 0 {
		return 0, nil
	}
	at, ok := slices.BinarySearch(k.done[teller], mark)
	if !ok {
		what := "was never attempted"
		if book := k.b.tellers[teller].log; mark <= len(book) {
			what = "was reported as failed: " + book[mark-1].String()
		}
		return 0, fmt.Errorf("the mark of teller %d is %d, but that transfer %s", teller, mark, what)
	}
	return at + 1, nil
}

// transfer returns a teller's committed transfer at the given position, counting from 1.
func (k *checker) transfer(teller, position int) *transfer {
	return k.b.tellers[teller].log[k.done[teller][position-1]-1]
}

// check checks a single snapshot, and returns its position for each teller.
func (k *checker) check(s *snapshot) (positions []int, err error) {
	positions = make([]int, len(s.marks))
	want := make([]int, len(k.b.names))
	for i := range want {
		want[i] = deposit
	}
	for teller, mark := range s.marks {
		if positions[teller], err = k.position(teller, mark); err != nil {
			return nil, fmt.Errorf("%v: %w", s, err)
		}
		for account, n := range k.sums[teller][positions[teller]] {
			want[account] += n
		}
	}
	if !slices.Equal(s.balances, want) {
		return nil, fmt.Errorf("PARTIAL TRANSACTION: %v has the balances %v (total %d), but its marks %v imply %v (total %d)", s, s.balances, total(s.balances), s.marks, want, total(want))
	}
	return positions, k.checkTime(s, positions)
}

func total(balances []int) (sum int) {
	for _, n := range balances {
		sum += n
	}
	return sum
}

// checkTime checks that a snapshot respects real-time order.
func (k *checker) checkTime(s *snapshot, positions []int) error {
	var newest *transfer // the transfer in the snapshot that began last
	for teller, p := range positions {
		if p == 0 {
			continue
		}
		if x := k.transfer(teller, p); newest == nil || x.call > newest.call {
			newest = x
		}
	}
	if newest != nil && newest.call > s.end {
		return fmt.Errorf("FUTURE READ: %v contains %v", s, newest)
	}
	for teller, p := range positions {
		if p == len(k.done[teller]) {
			continue
		}
		switch missing := k.transfer(teller, p+1); {
		case missing.end < s.call:
			return fmt.Errorf("STALE READ: %v lacks teller %d's %v", s, teller, missing)
		case newest != nil && missing.end < newest.call:
			return fmt.Errorf("ORDER: %v contains %v but not teller %d's %v, which had ended earlier", s, newest, teller, missing)
		}
	}
	return nil
}

// checkAll checks each snapshot, and that all of them have a single order that respects real time.
func (k *checker) checkAll(snapshots []snapshot) (problems []string) {
	type placed struct {
		*snapshot
		positions []int
	}
	var all []placed
	for i := range snapshots {
		positions, err := k.check(&snapshots[i])
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		all = append(all, placed{&snapshots[i], positions})
	}
	slices.SortStableFunc(all, func(a, b placed) int { return cmp.Compare(total(a.positions), total(b.positions)) })
	var late *snapshot // of the snapshots with fewer transfers, the one that began last
	for i, first := 1, 0; i < len(all); i++ {
		a, b := all[i-1], all[i]
		for teller := range a.positions {
			if a.positions[teller] > b.positions[teller] {
				problems = append(problems, fmt.Sprintf("FORK: %v has a transfer of teller %d that %v lacks, but fewer transfers of other tellers", a.snapshot, teller, b.snapshot))
				break
			}
		}
		if total(a.positions) < total(b.positions) {
			for ; first < i; first++ {
				if late == nil || all[first].call > late.call {
					late = all[first].snapshot
				}
			}
		}
		if late != nil && b.end < late.call {
			problems = append(problems, fmt.Sprintf("NOT MONOTONIC: %v has more transfers than %v, which began later", b.snapshot, late))
		}
	}
	return problems
}

// longestPause returns the length and start of the longest interval before until in which no transfer
// committed.
func (k *checker) longestPause(until time.Duration) (pause, from time.Duration) {
	ends := []time.Duration{0, until}
	for teller := range k.done {
		for p := range k.done[teller] {
			ends = append(ends, k.transfer(teller, p+1).end)
		}
	}
	slices.Sort(ends)
	for i, end := range ends[1:] {
		if end <= until && end-ends[i] > pause {
			pause, from = end-ends[i], ends[i]
		}
	}
	return pause, from
}
