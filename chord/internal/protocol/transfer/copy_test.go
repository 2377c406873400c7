package transfer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// fake is a ring of five members that hold the same keys, from which a sixth member copies. The members in
// away do not answer.
type fake struct {
	p        *ring.Placement
	rand     *rand.Rand
	keys     []string
	away     map[ring.Node]bool
	flaky    bool
	pages    int
	ahead    int // number of pages that were prefetched
	lanes    int
	has      map[string]register.Cell
	reached  []Progress
	stop     int // Sleep fails after this many ranges
	bound    uint64
	calls    []string // log of the calls that change state
	chosen   int      // number of cells that were offered as chosen
	reaccept bool     // each cell gets a new ballot between Page and Cells
	hold     int      // number of members that hold the newest cells
}

const pageKeys = 10

var errAway = errors.New("it does not answer")

func newFake(seed uint64) *fake {
	conf := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 2, Level: 1, Old: &ring.Side{Replicas: 5}, New: ring.Side{Replicas: 5}}
	for i := range 6 {
		m := ring.Member{ID: ring.NodeID([]byte{byte(i)}), Name: fmt.Sprint(i), Tokens: 8}
		if conf.New.Members = append(conf.New.Members, m); i < 5 {
			conf.Old.Members = append(conf.Old.Members, m)
		}
	}
	conf.Sort()
	f := &fake{p: ring.NewPlacement(conf), rand: rand.New(rand.NewPCG(seed, 0)), away: map[ring.Node]bool{}, has: map[string]register.Cell{}, stop: -1, hold: 5, lanes: 1 + int(seed%4)}
	for i := range 1000 {
		f.keys = append(f.keys, fmt.Sprintf("k%03d", i))
	}
	return f
}

func (f *fake) self() ring.Node { return ring.NodeID([]byte{5}).Node() }

// flap takes two random members down and brings the others back.
func (f *fake) flap() {
	if f.flaky {
		clear(f.away)
		for _, i := range f.rand.Perm(5)[:2] {
			f.away[ring.NodeID([]byte{byte(i)}).Node()] = true
		}
	}
}

func (f *fake) cell() register.Cell {
	return register.Cell{Accepted: register.Ballot{Time: 7, Node: f.self()}}
}

func (f *fake) Handshake(m ring.Node) (bound, keys uint64, err error) {
	if f.away[m] {
		return 0, 0, errAway
	}
	return 99, uint64(len(f.keys)), nil
}

func (f *fake) Page(m ring.Node, after string, _ time.Duration) (p Page, err error) {
	if f.away[m] {
		return p, errAway
	}
	f.pages++
	if _, taken := f.has[after]; !taken && after != "" {
		f.ahead++
	}
	accepted := f.cell().Accepted
	if !slices.Contains(f.first(), m) {
		accepted.Time--
	}
	for _, key := range f.keys {
		if key > after && len(p.Notes) < pageKeys {
			p.Notes = append(p.Notes, Note{key, accepted})
			p.Next = key
			p.Scanned++
		}
	}
	p.More = p.Next < f.keys[len(f.keys)-1]
	return p, nil
}

// first returns the members that hold the newest cells.
func (f *fake) first() (holders []ring.Node) {
	for i := range f.hold {
		holders = append(holders, ring.NodeID([]byte{byte(i)}).Node())
	}
	return holders
}

func (f *fake) Cells(m ring.Node, keys []string) ([]*register.Cell, error) {
	if f.away[m] {
		return nil, errAway
	}
	c := f.cell()
	if f.reaccept {
		c.Accepted.Time++
	}
	return []*register.Cell{&c}, nil
}

func (f *fake) Accepted(keys []string) (accepted []register.Ballot, err error) {
	for _, key := range keys {
		accepted = append(accepted, f.has[key].Accepted)
	}
	return accepted, nil
}

func (f *fake) Store(cells []Offer) error {
	for _, o := range cells {
		f.has[o.Key] = o.Cell
		if o.Chosen {
			f.chosen++
		}
	}
	f.calls = append(f.calls, "take")
	return nil
}

func (f *fake) Promise(bound uint64) error {
	f.bound = bound
	f.calls = append(f.calls, "promise")
	return nil
}

func (f *fake) Settle() error { return nil }

func (f *fake) Flush() error {
	f.calls = append(f.calls, "flush")
	return nil
}

func (f *fake) Checkpoint(p Progress) {
	f.reached = append(f.reached, p)
	f.flap()
}

func (f *fake) Blocked(error) { f.flap() }

func (f *fake) Lanes() int { return f.lanes }

func (f *fake) Each(n int, do func(i int)) {
	for i := range n {
		do(i)
	}
}

func (f *fake) Sleep(time.Duration) error {
	if f.stop >= 0 && len(f.reached) >= f.stop {
		return errAway
	}
	return nil
}

// TestFlappingMembers checks that the copy never repeats a completed range while members fail in turn, at
// most f at a time.
func TestFlappingMembers(t *testing.T) {
	for seed := range uint64(50) {
		f := newFake(seed)
		f.flaky = true
		require.NoError(t, Copy(f, f.p, f.self(), Progress{}))
		require.Len(t, f.has, len(f.keys))
		require.EqualValues(t, 99, f.bound)
		require.LessOrEqual(t, f.pages, 5*len(f.keys)/pageKeys, "seed %d", seed)
		for i := 1; i < len(f.reached); i++ {
			require.Less(t, f.reached[i-1].After, f.reached[i].After)
			require.LessOrEqual(t, f.reached[i-1].Part, f.reached[i].Part)
		}
		require.Greater(t, f.reached[len(f.reached)-1].Part, 0.9)
	}
}

// TestPagesAskedAheadAreUsed checks that no page is requested twice, for any number of lanes.
func TestPagesAskedAheadAreUsed(t *testing.T) {
	for lanes := 1; lanes <= 2*pageKeys; lanes *= 2 {
		f := newFake(1)
		f.lanes = lanes
		require.NoError(t, Copy(f, f.p, f.self(), Progress{}))
		require.Len(t, f.has, len(f.keys))
		require.Equal(t, len(f.keys), f.chosen)
		require.Equal(t, 5*len(f.keys)/pageKeys, f.pages)
		require.Equal(t, lanes > 1, f.ahead > 0)
	}
}

// TestResumeFromCheckpoint checks that a restarted copy requests nothing that was already copied, and still
// takes over the promises of the earlier sources.
func TestResumeFromCheckpoint(t *testing.T) {
	f := newFake(1)
	require.NoError(t, Copy(f, f.p, f.self(), Progress{After: f.keys[899], Bound: 1000, Part: 0.9}))
	require.Len(t, f.has, 100)
	require.Equal(t, 5*10, f.pages)
	require.EqualValues(t, 1000, f.bound)
	require.GreaterOrEqual(t, f.reached[0].Part, 0.9)
}

// TestTooFewMembers checks that nothing is copied while more than f members are down, and that the caller
// can abort the copy.
func TestTooFewMembers(t *testing.T) {
	f := newFake(1)
	f.stop = 0
	for i := range 3 {
		f.away[ring.NodeID([]byte{byte(i)}).Node()] = true
	}
	require.ErrorIs(t, Copy(f, f.p, f.self(), Progress{}), errAway)
	require.Empty(t, f.has)
}

// TestChosenNeedsMajority checks that a cell is offered as chosen only if a majority holds it at the ballot
// with which it is delivered.
func TestChosenNeedsMajority(t *testing.T) {
	for _, tc := range []struct {
		name     string
		hold     int
		reaccept bool
		chosen   int
	}{
		{"all hold it", 5, false, 1000},
		{"a majority does", 3, false, 1000},
		{"two do", 2, false, 0},
		{"it has a newer ballot", 5, true, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := newFake(1)
			f.hold, f.reaccept = tc.hold, tc.reaccept
			require.NoError(t, Copy(f, f.p, f.self(), Progress{}))
			require.Len(t, f.has, len(f.keys))
			require.Equal(t, tc.chosen, f.chosen)
		})
	}
}

// TestPromiseComesLast checks that the member takes over promises only after it has all cells, because
// adopting a cell below a promise costs a round. It must then flush.
func TestPromiseComesLast(t *testing.T) {
	f := newFake(1)
	require.NoError(t, Copy(f, f.p, f.self(), Progress{}))
	n := len(f.calls)
	require.Equal(t, []string{"take", "promise", "flush"}, f.calls[n-3:])
	require.NotContains(t, f.calls[:n-2], "promise")
}

// disordered is a fake whose members all corrupt their pages.
type disordered struct {
	*fake
	spoil func(p *Page)
	held  error
}

func (d *disordered) Page(m ring.Node, after string, timeout time.Duration) (Page, error) {
	p, err := d.fake.Page(m, after, timeout)
	d.spoil(&p)
	return p, err
}

func (d *disordered) Blocked(err error) { d.held = err }

// A member that listed a key twice would count twice for it, so the whole page is rejected.
func TestPagesOutOfOrderAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(p *Page){
		"a key twice":    func(p *Page) { p.Notes[3] = p.Notes[2] },
		"backwards":      func(p *Page) { slices.Reverse(p.Notes) },
		"an earlier key": func(p *Page) { p.Notes[0].Key = "k000" },
		"no progress":    func(p *Page) { p.Next = "k000" },
	} {
		d := &disordered{fake: newFake(1), spoil: spoil}
		d.stop = 0
		require.ErrorIs(t, Copy(d, d.p, d.self(), Progress{After: "k000"}), errAway, name)
		require.ErrorContains(t, d.held, "out of order", name)
		require.Empty(t, d.has, name)
	}
}

// late is a ring whose members answer only after a number of backoffs in each range.
type late struct {
	*fake
	slept []time.Duration
	waits int
}

func (l *late) Page(m ring.Node, after string, timeout time.Duration) (Page, error) {
	if len(l.slept) < l.waits*(len(l.reached)+1) {
		return Page{}, errAway
	}
	return l.fake.Page(m, after, timeout)
}

func (l *late) Sleep(d time.Duration) error {
	l.slept = append(l.slept, d/time.Millisecond)
	return nil
}

// TestBackoff checks that the backoff starts short, doubles, and resets for each range.
func TestBackoff(t *testing.T) {
	l := &late{fake: newFake(0), waits: 7}
	require.NoError(t, Copy(l, l.p, l.self(), Progress{}))
	each := []time.Duration{10, 20, 40, 80, 160, 200, 200}
	require.Equal(t, append(each, each...), l.slept[:2*l.waits])
}

// A member that already has a key may have missed its last write. It must fetch the key unless its own cell is at
// least as new as those of the sources.
func TestOlderCellsAreReplaced(t *testing.T) {
	f := newFake(1)
	older, newer := f.cell(), f.cell()
	older.Accepted.Time--
	newer.Accepted.Time++
	f.has["k001"], f.has["k002"], f.has["k003"] = older, f.cell(), newer
	require.NoError(t, Copy(f, f.p, f.self(), Progress{}))
	require.Equal(t, f.cell(), f.has["k001"])
	require.Equal(t, newer, f.has["k003"])
	require.Equal(t, len(f.keys)-2, f.chosen, "only missing and older cells are fetched")
}

// dropping is a ring in which the first member that is asked for a cell drops all of its copies, because they are damaged.
type dropping struct {
	*fake
	damaged ring.Node
}

func (d *dropping) Page(m ring.Node, after string, timeout time.Duration) (Page, error) {
	if m == d.damaged {
		return Page{}, nil
	}
	return d.fake.Page(m, after, timeout)
}

func (d *dropping) Cells(m ring.Node, keys []string) ([]*register.Cell, error) {
	if d.damaged == 0 || d.damaged == m {
		d.damaged = m
		return []*register.Cell{nil}, nil
	}
	return d.fake.Cells(m, keys)
}

func TestForcedCopyTurnsToAnotherHolder(t *testing.T) {
	d := &dropping{fake: newFake(0)}
	conf := *d.p.Configuration()
	conf.Forced = true
	d.p = ring.NewPlacement(&conf)
	require.NoError(t, Copy(d, d.p, d.self(), Progress{}))
	require.Len(t, d.has, len(d.keys))
}
