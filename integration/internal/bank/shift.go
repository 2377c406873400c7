package bank

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
)

// The shifts detect write skew (Cahill, Röhm and Fekete, SIGMOD 2008, section 1.1). One of two doctors
// must be on duty, and a doctor goes off duty only after reading that the other is on. Two such
// transactions write disjoint keys, so only the validation of their reads keeps both from committing.
const (
	shiftsPrefix = "shifts/"
	onDuty       = "on"
	offDuty      = "off"
)

func shiftPrefix(pair int) string { return fmt.Sprintf("%s%02d/", shiftsPrefix, pair) }

func doctorKey(pair, doctor int) string { return fmt.Sprint(shiftPrefix(pair), "ab"[doctor:doctor+1]) }

// changeShift takes a doctor off duty if the other one is on, or puts an off-duty doctor back on.
func (b *Bank) changeShift(rng *rand.Rand, at crew.Target) {
	pair, doctor, method := rng.IntN(b.cfg.Shifts), rng.IntN(2), b.changeShiftInteractive
	if rng.IntN(2) == 0 {
		method = b.changeShiftOneShot
	}
	err := method(at, doctorKey(pair, doctor), doctorKey(pair, 1-doctor))
	switch {
	case err == nil:
		b.mu.Lock()
		defer b.mu.Unlock()
		b.shifts++
	case !b.isCleanFailure(err) && backend.CodeOf(err) != backend.UnknownOutcome:
		b.WentWrong("change of shift %d at %s: %v", pair, at.Name, err)
	}
}

// nextDuty returns a doctor's next state.
func nextDuty(own, other *backend.Entry) (string, error) {
	if own == nil || other == nil {
		return "", fmt.Errorf("a doctor's key is missing: %v, %v", own, other)
	}
	switch {
	case string(own.Value) == offDuty:
		return onDuty, nil
	case string(other.Value) == onDuty:
		return offDuty, nil
	}
	return "", errSkip
}

func (b *Bank) changeShiftInteractive(at crew.Target, own, other string) error {
	_, err := b.inTx(at, backend.TxOptions{}, func(ctx context.Context, tx backend.Tx) error {
		mine, err := tx.Get(ctx, own)
		if err != nil {
			return err
		}
		theirs, err := tx.Get(ctx, other)
		if err != nil {
			return err
		}
		to, err := nextDuty(mine, theirs)
		if err != nil {
			return err
		}
		return skipIfUnknown(tx.Put(ctx, own, []byte(to), backend.PutOptions{}))
	})
	return err
}

func (b *Bank) changeShiftOneShot(at crew.Target, own, other string) error {
	ctx, cancel := crew.Call(b.cfg.Timeout)
	defer cancel()
	mine, err := at.Backend.Get(ctx, own, backend.GetOptions{})
	if err != nil {
		return err
	}
	theirs, err := at.Backend.Get(ctx, other, backend.GetOptions{})
	if err != nil {
		return err
	}
	to, err := nextDuty(mine, theirs)
	if err != nil {
		return err
	}
	_, err = transactional(at).Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbCheckIndex, Key: other, Index: theirs.ModifyIndex},
		{Verb: backend.VerbCAS, Key: own, Index: mine.ModifyIndex, Value: []byte(to)},
	})
	return err
}

// checkShifts checks that each pair has a doctor on duty.
func (b *Bank) checkShifts(at crew.Target, method readMethod) {
	call := b.Now()
	entries, err := method.shifts(b, at)
	if err != nil {
		b.readFailed(method, at, err)
		return
	}
	duty := map[string]string{}
	for _, e := range entries {
		duty[e.Key] = string(e.Value)
	}
	for pair := range b.cfg.Shifts {
		first, second := duty[doctorKey(pair, 0)], duty[doctorKey(pair, 1)]
		if first != onDuty && second != onDuty {
			b.WentWrong("WRITE SKEW: a %s at %s that began at %v shows the doctors of shift %d as %q and %q", method.name, at.Name, call, pair, first, second)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.shiftChecks++
}
