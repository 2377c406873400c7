package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// busyRange holds the key "p/k", which changes at every access unless its writer is paused. A scan takes a second.
type busyRange struct {
	memRegisters
	stamp                uint64
	paused, ignoresPause bool
	// From failsAt on, a scan fails after failsAfter.
	failsAt, failsAfter time.Duration
}

func (b *busyRange) Read(string) (register.Value, error) {
	if !b.paused {
		b.stamp++
	}
	return register.Value{Live: true, Hidden: true, Shown: b.stamp}, nil
}

func (b *busyRange) Sleep(time.Duration) error { return nil }

func (b *busyRange) Scan(q Range) (ScanResult, error) {
	if b.now >= b.failsAt {
		b.now += b.failsAfter
		return ScanResult{}, errDown
	}
	b.now += time.Second
	v, err := b.Read("p/k")
	res := ScanResult{Keys: []KeyValue{{"p/k", v}}, Moved: func() ([]KeyChange, bool, error) { return nil, b.paused, nil }}
	if q.Pause && !b.ignoresPause {
		b.paused, res.Resume = true, func() { b.paused = false }
	}
	return res, err
}

func TestReadOnlyTransactionPausesWriters(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	tree := Op{Verb: GetTree, Key: "p/"}
	for _, ops := range [][]Op{{tree}, {tree, {Verb: Get, Key: "p/k"}}} {
		r := &busyRange{failsAt: time.Hour}
		results, err := c.Run(r, ops)
		require.NoError(t, err)
		require.Len(t, results, len(ops))
		require.False(t, r.paused, "the writer has resumed")
	}
}

func TestTimeoutBlamesWhatTookTheTime(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	for failsAfter, contended := range map[time.Duration]bool{time.Second: true, time.Minute: false} {
		for _, failsAt := range []time.Duration{3 * time.Second, maxListTries * time.Second} { // in the first and second attempt
			_, err := c.Run(&busyRange{ignoresPause: true, failsAt: failsAt, failsAfter: failsAfter}, []Op{{Verb: GetTree, Key: "p/"}})
			var e *Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, Unavailable, e.Kind)
			require.Equal(t, contended, e.Contended)
		}
	}
}
