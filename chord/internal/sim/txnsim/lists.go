package txnsim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// RunLists runs a list-append workload with many clients and keys, under every fault and during ring
// changes. It returns an error if the history is not strictly serializable. In half of the seeds, sessions
// hold keys and clients write with the fences of several locks.
//
// A key stores a number that represents its previous list plus one element. Sessions and fences are modeled
// as lists too. Observing that a session is live reads the list of its states, and a fenced write reads the
// list of tokens that have been in force.
func RunLists(o Options) (Stats, error) {
	r := start(o)
	defer r.close()
	r.contents, r.lockedBy = map[int][]int{}, map[int]string{}
	r.faulty, r.rarity, r.crashRate = true, []float64{3, 10, 30}[r.Rand.IntN(3)], []float64{0, 0.0003, 0.001}[r.Rand.IntN(3)]
	branches := 1 + r.Rand.IntN(8)
	for i := range 5 + r.Rand.IntN(100) {
		r.keys = append(r.keys, fmt.Sprintf("%c/%d", 'a'+i%branches, i))
	}
	work := r.listOp
	if r.Chance(0.5) {
		r.startOwners()
		r.observeLifetimes()
		for range 8 {
			r.keepSession()
		}
		work = r.lockedListOp
	}
	r.changeRing()
	if err := r.clients(30, work); err != nil {
		return r.stats, err
	}
	return r.stats, history.Check(r.transactions())
}

// These are the elements of a session's list, in order.
const (
	begun = 1 + iota
	ended
)

func lifeOf(session string) string { return "the life of session " + session }

func fenceOf(lock string) string { return "the fence of " + lock }

// transactions converts the history for package history, and adds a final read of every key.
func (r *run) transactions() []history.Txn {
	txns := make([]history.Txn, 0, len(r.history)+1)
	for _, p := range r.history {
		o := p.Input.(operation)
		t := history.Txn{Name: fmt.Sprintf("client %d", p.ClientId), Call: time.Duration(p.Call), Return: time.Duration(p.Return), Outcome: history.Committed, Ops: o.lists}
		switch {
		case o.noEffect:
			t.Outcome = history.Aborted
		case o.unknown:
			t.Outcome = history.Indeterminate
		}
		for _, st := range o.steps { // session events
			switch st.verb {
			case sessionBegins:
				t.Ops = append(t.Ops, history.Append(lifeOf(st.key), begun))
			case sessionEnds:
				t.Ops = append(t.Ops, history.Append(lifeOf(st.key), ended))
			}
		}
		txns = append(txns, t)
	}
	last := history.Txn{Name: "final read", Call: r.Now + 1, Return: r.Now + 1, Outcome: history.Committed}
	for _, key := range r.keys {
		v := r.values[key]
		last.Ops = append(last.Ops, history.Read(key, r.contents[number(&v)]...))
	}
	return append(txns, last)
}

// appended returns a new value that represents the list of from with that value appended.
func (r *run) appended(from int) int {
	v := r.value()
	r.contents[v] = append(slices.Clip(r.contents[from]), v)
	return v
}

// listRecorder runs an operation on lists and records its reads and appends.
type listRecorder struct {
	r *run
	operation
}

// read records a read of key, and what it implies about the session that holds or held the key.
func (n *listRecorder) read(key string, v *register.Value) {
	val := number(v)
	n.lists = append(n.lists, history.Read(key, n.r.contents[val]...))
	if h := v.Holder(); h != "" {
		n.lists = append(n.lists, history.Read(lifeOf(h), begun))
	} else if by := n.r.lockedBy[val]; by != "" {
		n.lists = append(n.lists, history.Read(lifeOf(by), begun, ended))
	}
}

// readAll records a read of every key under prefix.
func (n *listRecorder) readAll(prefix string, found map[string]register.Value) {
	for _, key := range n.r.keys {
		if v := found[key]; strings.HasPrefix(key, prefix) {
			n.read(key, &v)
		}
	}
}

// append records that val was appended to key.
func (n *listRecorder) append(key string, val int) {
	n.lists = append(n.lists, history.Append(key, val))
}

// dependOn records that the operation depends on a fence.
func (n *listRecorder) dependOn(f register.Fence) {
	var known []int
	for _, token := range n.r.fences[f.Key] {
		if token <= f.Token {
			known = append(known, int(token))
		}
	}
	n.lists = append(n.lists, history.Read(fenceOf(f.Key), known...))
	n.r.stats.Fenced++
}

func (r *run) listOp(e *port, o **operation) error {
	n := &listRecorder{r: r}
	switch x := r.Rand.Float64(); {
	case x < 0.1:
		key := r.key()
		v, err := e.n.c.Read(e, key)
		if err == nil {
			n.read(key, &v)
			*o = &n.operation
		}
		return err
	case x < 0.2:
		return n.snapshot(e, o)
	case x < 0.55:
		return n.oneShot(e, o, nil)
	}
	return n.interactive(e, o, nil)
}

func (n *listRecorder) snapshot(e *port, o **operation) error {
	prefix := n.r.prefix()
	snap, err := e.n.c.Snapshot(e, txn.Range{Prefix: prefix, Values: true})
	if err != nil {
		return err
	}
	n.r.stats.Lists++
	found := map[string]register.Value{}
	for i := range snap.Keys {
		found[snap.Keys[i].Key] = snap.Keys[i].Value
	}
	n.readAll(prefix, found)
	*o = &n.operation
	return nil
}

// anyKey returns a random key, biased toward the lock keys.
func (r *run) anyKey() string {
	if r.Chance(0.3) {
		return r.keys[r.Rand.IntN(locks)]
	}
	return r.key()
}

// someKeys returns up to limit distinct random keys.
func (r *run) someKeys(limit int) (keys []string) {
	for range 1 + r.Rand.IntN(limit) {
		if key := r.anyKey(); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}
