package ringsim

import (
	"testing"
	"time"
)

// transferOptions returns the options for seed n of TestTransfers.
func transferOptions(n uint64) Options {
	return Options{Seed: n, Duration: 5 * time.Second, Transfers: true, Reconfigure: n%2 == 0, Repair: n%3 != 0}
}

// TestTransfers runs bank transactions on the simulated ring, under every fault. No audit, at any node or
// time, may see money created or destroyed, or miss a transfer that was acknowledged earlier. To rerun a
// failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestTransfers -seed N -seeds 1
func TestTransfers(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, transferOptions)
	t.Logf("%d seeds: %+v", *seeds, total)
	if *seeds >= 100 && (total.Transfers < 2*int(*seeds) || total.Audits < 4*int(*seeds) || total.KeyListings < int(*seeds)/5) {
		t.Errorf("only %d transfers, %d audits and %d listings without values", total.Transfers, total.Audits, total.KeyListings)
	}
	if *seeds >= 100 && total.WitnessListings < int(*seeds)/25 {
		t.Errorf("only %d listings used a witness", total.WitnessListings)
	}
}
