package txn

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestOnlyUnknownIsUnknown checks that an indeterminate call makes the transaction indeterminate only if
// that call decides the commit.
func TestOnlyUnknownIsUnknown(t *testing.T) {
	cause := fmt.Errorf("below: %w", ErrUnknown)
	if err := unavailable("k", cause); errors.Is(err, ErrUnknown) || KindOf(err) != Unavailable || !strings.Contains(err.Error(), `key "k"`) {
		t.Error(err)
	}
	if err := error(&Error{Kind: Unknown, Cause: cause}); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
	lost := conflict("", "lost")
	if err := unavailable("k", lost); err != lost {
		t.Error(err)
	}
	if KindOf(cause) != 0 || KindOf(nil) != 0 {
		t.Error("KindOf returned a kind for an error without one")
	}
}

func TestTexts(t *testing.T) {
	for v := Set; v <= Unlock; v++ {
		if strings.HasPrefix(v.String(), "verb ") {
			t.Errorf("%d has no name", uint8(v))
		}
	}
	for f := FaultMissing; f <= FaultTree; f++ {
		if strings.HasPrefix(f.String(), "fault ") {
			t.Errorf("%d has no text", uint8(f))
		}
	}
	if Verb(0).String() != "verb 0" || Fault(0).String() != "fault 0" {
		t.Error(Verb(0), Fault(0))
	}
	failed := &Failed{[]OpError{{Op: 1, Key: "a", Fault: FaultExists}, {Op: 3, Key: "b", Fault: FaultMissing}}}
	if want := `txn: nothing was changed, since operation 1, key "a": the key exists; operation 3, key "b": the key does not exist`; failed.Error() != want {
		t.Error(failed)
	}
}

func TestConfig(t *testing.T) {
	if _, err := New(Config{Moment: -1}); err == nil || !strings.Contains(err.Error(), "Moment") {
		t.Error(err)
	}
	c, err := New(Config{Timeout: time.Second})
	if err != nil || c.cfg != (Config{Timeout: time.Second, Life: 15 * time.Minute, Memory: time.Minute, Moment: 20 * time.Millisecond, Pause: time.Millisecond, Named: 32 << 10}) {
		t.Error(c.cfg, err)
	}
	var total time.Duration
	for d, n := c.nextPause(0), 0; n < 10; d, n = c.nextPause(d), n+1 {
		total += d
	}
	if want := (1 + 2 + 4 + 8 + 16 + 5*20) * time.Millisecond; total != want {
		t.Errorf("ten pauses take %v, want %v", total, want)
	}
}

// TestObservationsAreBounded checks that an observation is kept until it has lasted for the timeout, and
// may then be evicted.
func TestObservationsAreBounded(t *testing.T) {
	c, err := New(Config{Timeout: 2 * maxObservations})
	if err != nil {
		t.Fatal(err)
	}
	id := func(n int) ID { return ID{Start: register.Ballot{Time: uint64(n)}} }
	for n := range maxObservations + 10 {
		if d := c.silentFor(id(n), &register.Status{}, time.Duration(n)); d != 0 {
			t.Fatalf("new transaction %d is silent for %v", n, d)
		}
	}
	if d := c.silentFor(id(0), &register.Status{}, 2*maxObservations-1); d != 2*maxObservations-1 {
		t.Errorf("silent for %d", d)
	}
	if d := c.silentFor(id(maxObservations), &register.Status{}, 2*maxObservations-1); d != 0 {
		t.Errorf("an untracked transaction is silent for %d", d)
	}
	c.silentFor(id(maxObservations), &register.Status{}, 2*maxObservations)
	if d := c.silentFor(id(maxObservations), &register.Status{}, 2*maxObservations+5); d != 5 {
		t.Errorf("silent for %d", d)
	}
	if len(c.observations) != maxObservations || len(c.order) != maxObservations {
		t.Errorf("%d observations, %d entries in order", len(c.observations), len(c.order))
	}
	if d := c.silentFor(id(1), &register.Status{}, 2*maxObservations); d != 2*maxObservations-1 {
		t.Errorf("silent for %d", d)
	}
	if d := c.silentFor(id(1), &register.Status{Beats: 1}, 2*maxObservations+1); d != 0 {
		t.Errorf("silent for %d after a heartbeat", d)
	}
	if d := c.silentFor(id(1), &register.Status{Beats: 1, Nudges: 9}, 2*maxObservations+3); d != 2 {
		t.Errorf("silent for %d after nudges", d)
	}
	c.silentFor(id(2*maxObservations), &register.Status{}, 4*maxObservations)
	if d := c.silentFor(id(1), &register.Status{Beats: 1}, 4*maxObservations); d != 2*maxObservations-1 {
		t.Errorf("the observation was evicted: silent for %d", d)
	}
}
