package txn

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// memRegisters are in-memory registers without other writers. The keys in down do not answer.
type memRegisters struct {
	Registers
	now    time.Duration
	values map[string]register.Value
	down   map[string]bool
}

var errDown = errors.New("too few owners answer")

func (h *memRegisters) Read(key string) (register.Value, error) {
	if h.down[key] {
		h.now += time.Second
		return register.Value{}, errDown
	}
	return h.values[key], nil
}

func (h *memRegisters) Change(key string, c register.Change) (register.Result, error) {
	if h.down[key] {
		h.now += time.Second
		return register.Result{}, errDown
	}
	next, _, res := c.Apply(h.values[key], register.Past{Write: register.Ballot{Time: uint64(h.now) + 1}, Op: register.Ballot{Time: 1}})
	h.values[key] = next
	return res, nil
}

func (h *memRegisters) Now() time.Duration { return h.now }

func (h *memRegisters) Each(n int, do func(i int) error) error {
	return (&statuses{}).Each(n, do)
}

// found returns what a node's scan would find for these transactions.
func (h *memRegisters) found(ids []ID) (all []Found) {
	for _, id := range ids {
		v := h.values[id.Key()]
		all = append(all, Found{id.Key(), v.Flags})
	}
	return all
}

// abandon creates n transactions with one intent each, as dead coordinators would leave them.
func abandon(t *testing.T, n int) (h *memRegisters, ids []ID) {
	h = &memRegisters{values: map[string]register.Value{}, down: map[string]bool{}}
	for i := range n {
		id := ID{Start: register.Ballot{Time: uint64(i + 1), Node: 7}}
		ids = append(ids, id)
		key := fmt.Sprint("k", i)
		require.NoError(t, createStatus(h, id, register.Status{State: register.Pending, Keys: []string{key}}))
		_, err := h.Change(key, register.Change{Kind: register.Place, Txn: id, Data: []byte("x")})
		require.NoError(t, err)
	}
	return h, ids
}

// TestSweepOfMany checks that a paged sweep finishes any number of abandoned transactions, and that a
// conflicting writer does not have to wait for the sweep.
func TestSweepOfMany(t *testing.T) {
	const page = 8192
	for _, n := range []int{page + 1, maxLeftovers + 10} {
		c, err := New(Config{})
		require.NoError(t, err)
		s, writer := NewSweeper(c), ID{Start: register.Ballot{Time: 1 << 40}}
		h, ids := abandon(t, n)
		last, settled := ids[n-1], time.Duration(0)
		for left := ids; len(left) > 0; {
			require.Less(t, h.now, 2*time.Minute, "of %d transactions, %d are left", n, len(left))
			for at := range slices.Chunk(left, page) {
				require.NoError(t, s.SweepFound(h, h.found(at), time.Minute))
				require.LessOrEqual(t, len(s.leftovers), maxLeftovers)
				if _, ok, err := c.resolveConflict(h, last, writer, false); ok && settled == 0 {
					require.NoError(t, err)
					settled = h.now
				}
				h.now += time.Second
			}
			s.EndPass()
			left = slices.DeleteFunc(slices.Clone(left), func(id ID) bool { v := h.values[id.Key()]; return !v.Live })
		}
		require.LessOrEqual(t, settled, c.cfg.Timeout+time.Second)
		s.EndPass()
		s.EndPass()
		require.Empty(t, s.leftovers)
	}
}

// TestSweepWithUnavailableKeys checks that transactions that cannot be finished do not delay the others for
// long.
func TestSweepWithUnavailableKeys(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	s := NewSweeper(c)
	h, ids := abandon(t, 200)
	for _, id := range ids[:100] {
		h.down[id.Key()] = true
	}
	rest := func() (n int) {
		for _, id := range ids {
			if v := h.values[id.Key()]; v.Live && !h.down[id.Key()] {
				n++
			}
		}
		return n
	}
	for rest() > 0 {
		require.Less(t, h.now, 3*time.Minute)
		if err := s.SweepFound(h, h.found(ids), 5*time.Second); err != nil {
			require.Equal(t, Unavailable, KindOf(err))
		}
		s.EndPass()
		h.now += time.Second
	}
	late, more := abandon(t, 201) // a new transaction is not delayed at all
	key := more[200].Key()
	h.values[key], ids = late.values[key], append(ids, more[200])
	for began := h.now; rest() > 0; h.now += time.Second {
		require.Less(t, h.now-began, 30*time.Second)
		_ = s.SweepFound(h, h.found(ids), 5*time.Second)
		s.EndPass()
	}
	clear(h.down)
	for began := h.now; rest() > 0; h.now += time.Second {
		require.Less(t, h.now-began, time.Minute)
		require.NoError(t, s.SweepFound(h, h.found(ids), 5*time.Second))
		s.EndPass()
	}
}

// hurriedRegisters have time for only a few reads.
type hurriedRegisters struct {
	*memRegisters
	reads int
}

func (h *hurriedRegisters) Read(key string) (register.Value, error) {
	if h.reads == 0 {
		return register.Value{}, errDown
	}
	h.reads--
	return h.memRegisters.Read(key)
}

func TestSweepResumesAfterTheDeletedParts(t *testing.T) {
	t.Run("pending", func(t *testing.T) { testSweepResumes(t, register.Pending) })
	t.Run("committed", func(t *testing.T) { testSweepResumes(t, register.Committed) })
}

func testSweepResumes(t *testing.T, state register.State) {
	const parts, readsPerSweep = 20, 5
	h, _ := abandon(t, 0)
	id := ID{Start: register.Ballot{Time: 1, Node: 7}}
	var keys []string
	for i := range parts {
		keys = append(keys, fmt.Sprint("k", i))
	}
	set := newWriteSet(id, keys, 1)
	require.NoError(t, createStatus(h, id, register.Status{State: state, Keys: set.statusKeys}))
	require.NoError(t, set.write(h))
	unresolved := keys[:parts/2]
	for _, key := range unresolved {
		_, err := h.Change(key, register.Change{Kind: register.Place, Txn: id, Data: []byte("x")})
		require.NoError(t, err)
	}
	for _, key := range set.statusKeys[parts/2:] { // as by another node's sweeper
		require.NoError(t, deleteStatus(h, key))
	}
	c, err := New(Config{})
	require.NoError(t, err)
	s := NewSweeper(c)
	for range parts {
		_ = s.SweepFound(&hurriedRegisters{h, readsPerSweep}, h.found([]ID{id}), time.Minute) // Most run out of time.
		h.now += time.Minute
	}
	for key, v := range h.values {
		require.Nil(t, v.Intent, "%q", key)
		applied := state == register.Committed && slices.Contains(unresolved, key)
		require.Equal(t, applied, v.Live, "%q", key)
	}
}
