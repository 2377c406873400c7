package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const farTrip = 200 * time.Millisecond

// farRegisters holds the key "k" with the intent of a transaction that stays pending until it is aborted.
// Each call takes farTrip, and each of the first reads of the status finds another heartbeat.
type farRegisters struct {
	Registers
	id      ID
	now     time.Duration
	changed time.Duration // when the status was first changed
	beats   uint64
}

func (f *farRegisters) Now() time.Duration { return f.now }

func (f *farRegisters) Sleep(d time.Duration) error {
	f.now += d
	return nil
}

func (f *farRegisters) status(state register.State) register.Value {
	return register.Value{Live: true, Flags: f.beats, Data: register.AppendStatus(nil, &register.Status{State: state, Keys: []string{"k"}, Validates: true})}
}

func (f *farRegisters) Read(key string) (register.Value, error) {
	if f.now += farTrip; key == f.id.Key() {
		f.beats = min(f.beats+1, 100)
		return f.status(register.Pending), nil
	}
	return register.Value{Intent: &register.Intent{Txn: f.id}}, nil
}

func (f *farRegisters) Change(_ string, c register.Change) (register.Result, error) {
	f.changed, f.now = f.now, f.now+farTrip
	if c.Kind == register.Abort {
		return register.Result{Value: f.status(register.Aborted)}, nil
	}
	return register.Result{Value: f.status(register.Pending)}, nil
}

// TestGraceFollowsDistance checks that an older writer and a reader leave a pending transaction alone for the
// round trips that it needs, and not much longer.
func TestGraceFollowsDistance(t *testing.T) {
	for name, interfere := range map[string]func(*Coordinator, *farRegisters) error{
		"writer": func(c *Coordinator, r *farRegisters) error { return c.await(r, r.id, ID{}) },
		"reader": func(c *Coordinator, r *farRegisters) error {
			_, err := c.Read(r, "k")
			return err
		},
	} {
		c, err := New(Config{})
		require.NoError(t, err)
		c.SetRoundTripFunc(func() time.Duration { return farTrip })
		r := &farRegisters{id: ID{Start: register.Ballot{Time: 5, Node: 1}}}
		require.NoError(t, interfere(c, r), name)
		require.Greater(t, r.changed, graceTrips*farTrip, name)
		require.Less(t, r.changed, (graceTrips+6)*farTrip, name)
	}
}
