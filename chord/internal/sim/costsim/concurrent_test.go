package costsim

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// regions are the delays of members that are 40 ms apart.
var regions = delays{near: 500 * time.Microsecond, far: 80 * time.Millisecond, sync: 2 * time.Millisecond}

// tally records the calls of one kind.
type tally struct {
	calls   int
	slowest time.Duration
	errs    []error
}

// repeat calls do until the given time, with a random pause of up to maxPause before each call.
func (y *tally) repeat(c Caller, until, maxPause time.Duration, do func(i int) error) {
	for i := 0; c.Now() < until; i++ {
		c.Pause(c.node.ring.Between(0, maxPause))
		began := c.Now()
		if err := do(i); err != nil {
			y.errs = append(y.errs, err)
		} else if c.Now() <= until {
			y.calls++
		}
		y.slowest = max(y.slowest, c.Now()-began)
	}
}

// TestWritersShareLock runs many writers that check the same lock, as Vault does, while its session is
// renewed. Neither the writers nor the renewals may wait for each other.
func TestWritersShareLock(t *testing.T) {
	const lock, writersPerMember = "core/lock", 16
	for _, l := range []*layout{three, five} {
		for holder := range l.members {
			for _, oneDown := range []bool{false, true} {
				name := fmt.Sprintf("%s, holder %d, one down: %v", l.name, holder, oneDown)
				r, putTrips := l.open(t, regions, 0), 1.0
				if oneDown {
					r.Stop((holder + 1) % l.members)
					putTrips = 2
				}
				(&sample{Ring: r, t: t}).run(holder, func(c Caller) error { return acquire(c, lock) })
				r.Idle(rest)
				var puts, renewals tally
				until := r.Now + 12*regions.far
				for i := range l.members * writersPerMember {
					r.Go(i%l.members, func(c Caller) {
						puts.repeat(c, until, regions.far/4, func(n int) error { // writes each key twice
							return checkedPut(c, lock, fmt.Sprint("secret/", i, "/", n/2))
						})
					})
				}
				r.Go(holder, func(c Caller) {
					renewals.repeat(c, until, regions.far, func(int) error {
						_, err := session.Renew(c, lock)
						return err
					})
				})
				r.Run()
				require.Empty(t, slices.Concat(puts.errs, renewals.errs), name)
				require.Greater(t, puts.calls, 4*writersPerMember*(l.members-1), name)
				require.Greater(t, renewals.calls, 4, name)
				require.Less(t, puts.slowest.Seconds()/regions.far.Seconds(), putTrips+0.25, "round trips of a put: %s", name)
				require.Less(t, renewals.slowest.Seconds()/regions.far.Seconds(), 1.25, "round trips of a renewal: %s", name)
			}
		}
	}
}

// rival is a kind of caller that writes two keys, or the first of them.
type rival func(c Caller, keys []string) error

func plainPut(c Caller, keys []string) error { return write(c, keys[0], put) }

// readAndWrite runs an interactive transaction until it commits.
func readAndWrite(c Caller, keys []string) error {
	for {
		tx, err := c.Txns().Begin(c, false)
		for i := 0; err == nil && i < len(keys); i++ {
			if _, err = tx.Get(c, keys[i]); err == nil {
				err = tx.Put(c, keys[i], put.Data, 0, 0)
			}
		}
		if err == nil {
			_, err = tx.Commit(c)
		}
		if txn.KindOf(err) != txn.Conflict {
			return err
		}
	}
}

// TestContendedTransactions lets callers at all members compete for a few keys. Rival votes can all lose, and
// their transactions then fall back on intents. That must not starve a caller, leave an outcome unknown, or
// commit fewer transactions than a ring that uses only intents.
func TestContendedTransactions(t *testing.T) {
	sizes := []int{3, 5}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, w := range []struct {
		name string
		// Each member has one caller for each of the rivals. The first one's calls are compared.
		rivals []rival
	}{
		{"blind writes", []rival{setAll}},
		{"blind writes and puts", []rival{setAll, plainPut}},
		{"interactive transactions", []rival{readAndWrite}},
	} {
		for _, members := range sizes {
			name := fmt.Sprintf("%s, %d members", w.name, members)
			byIntents := compete(t, layout{members: members, noVotes: true}, w.rivals)
			byVotes := compete(t, layout{members: members}, w.rivals)
			t.Logf("%s: calls by rival and member: %v by intents, %v by votes", name, byIntents, byVotes)
			assert.NotContains(t, slices.Concat(byVotes...), 0, "a caller has starved: %s", name)
			assert.GreaterOrEqual(t, sum(byVotes[0]), sum(byIntents[0]), "transactions, compared with intents: %s", name)
		}
	}
}

// compete runs each of the rivals at each member of a few rings, for a fixed time. They write random pairs of
// keys. It returns the number of calls that they have completed, by rival and member. No call may fail.
func compete(t *testing.T, l layout, rivals []rival) (calls [][]int) {
	members := l.members
	const rings, keys, roundTrips = 12, 4, 200
	tallies := make([]tally, len(rivals)*members)
	for seed := range uint64(rings) {
		r := l.open(t, regions, seed)
		for i := range tallies {
			r.Go(i%members, func(c Caller) {
				tallies[i].repeat(c, roundTrips*regions.far, regions.far/4, func(int) error {
					order := r.Rand.Perm(keys)
					return rivals[i/members](c, []string{strconv.Itoa(order[0]), strconv.Itoa(order[1])})
				})
			})
		}
		r.Run()
	}
	calls = make([][]int, len(rivals))
	for i, y := range tallies {
		require.Empty(t, y.errs, "%+v", l)
		calls[i/members] = append(calls[i/members], y.calls)
	}
	return calls
}

func sum(counts []int) (total int) {
	for _, n := range counts {
		total += n
	}
	return total
}
