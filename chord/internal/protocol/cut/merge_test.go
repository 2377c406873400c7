package cut

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// views simulates members whose keys have their own names as data, and which answer with pages of random
// size.
type views struct {
	by   *ring.Placement
	keys []string
	rnd  *rand.Rand
	// behind is a member that lacks every fifth key. left holds the number of remaining replies of the
	// members that will fail.
	behind ring.Node
	left   map[ring.Node]int
	asked  map[ring.Node]bool
}

func cellOf(key string) *register.Cell {
	at := register.Ballot{Time: 1, Node: 1}
	return &register.Cell{Accepted: at, Value: register.Value{Live: true, Data: []byte(key), Lineage: []register.Past{{Write: at, Op: at}}}}
}

func (v *views) Placement() *ring.Placement { return v.by }

func (v *views) TombstonesRetained() bool { return true }

func (v *views) Changed([]ring.Node) ([]string, error) { return nil, nil }

func (v *views) ReadCurrent(keys []string) ([]register.Value, error) {
	return []register.Value{cellOf(keys[0]).Value}, nil
}

func (v *views) Pages(ask map[ring.Node]*PageRequest) map[ring.Node]*PageReply {
	replies := map[ring.Node]*PageReply{}
	for _, m := range v.by.Configuration().Nodes() {
		q := ask[m]
		if left, ends := v.left[m]; q == nil || ends && left == 0 {
			continue
		} else if ends {
			v.left[m]--
		}
		v.asked[m], replies[m] = true, &PageReply{}
		room := 1 + v.rnd.IntN(7)
		for i, key := range v.keys {
			if g := v.by.Group(key); g.Index(m) < 0 || m == v.behind && i%5 == 4 || key <= q.After || !strings.HasPrefix(key, q.Prefix) {
				continue
			}
			if replies[m].More = room == 0; room == 0 {
				break
			}
			room--
			if err := replies[m].Add([]byte(key), register.AppendCell(nil, cellOf(key)), true); err != nil {
				panic(err)
			}
		}
	}
	return replies
}

// TestMerge checks that each key is returned once even if members lag or fail, and that spare views are
// read only in those cases.
func TestMerge(t *testing.T) {
	for seed := range uint64(64) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		conf := &ring.Configuration{Epoch: 1, New: ring.Side{Replicas: 3}}
		for i := range 3 + rnd.IntN(4) {
			id, err := ring.IDFromBytes(bytes.Repeat([]byte{byte(i + 1)}, 48))
			require.NoError(t, err)
			conf.New.Members = append(conf.New.Members, ring.Member{ID: id, Name: fmt.Sprint(i), Tokens: 16})
		}
		conf.Sort()
		all := conf.Nodes()
		v := &views{by: ring.NewPlacement(conf), rnd: rnd, left: map[ring.Node]int{}, asked: map[ring.Node]bool{}}
		for i := range 100 {
			v.keys = append(v.keys, fmt.Sprintf("k%03d", i))
		}
		at, err := Begin(v, all)
		require.NoError(t, err)
		behind, lost := seed&1 == 1, int(seed/2%3)
		if behind {
			v.behind = all[rnd.IntN(len(all))]
		}
		for _, m := range all[:lost] {
			v.left[m] = rnd.IntN(4)
		}
		var got []string
		err = at.Each("k", true, func(it *Item) error {
			require.Equal(t, it.Key, string(it.Value.Data))
			got = append(got, it.Key)
			return nil
		})
		if lost > conf.New.Faults() {
			require.ErrorIs(t, err, ErrViewsLost, "seed %d", seed)
			continue
		}
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, v.keys, got, "seed %d", seed)
		if lost == 0 {
			require.False(t, at.SawInFlight, "seed %d", seed)
			require.True(t, behind || len(v.asked) == len(all)-1, "seed %d", seed)
		}
	}
}
