package ringsim

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// scriptSnapshot is a snapshot that a script has started, and the environment in which package cut reads
// it.
type scriptSnapshot struct {
	script  *Script
	reader  *scriptNode
	by      *ring.Placement
	views   map[ring.Node]*view
	changed []string // the keys that members report as recently changed
	old     bool     // tombstones written since the cut may have been collected
	started int64
	reading *cut.Reader
	token   uint64 // of the last read, whose result is in found
	found   register.Value
}

var _ cut.Ring = (*scriptSnapshot)(nil)

// snapshotTokens is where the tokens of a snapshot's own reads start, above those of any script.
const snapshotTokens = 1 << 32

// onSnapshot runs the snapshot commands.
func (s *Script) onSnapshot(cmd string, pos []string, opt map[string]string) {
	switch cmd {
	case "cut":
		s.cut(pos, opt)
	case "save":
		s.save(pos, opt)
	default:
		s.churn(pos)
	}
}

// cut implements the command "cut", which starts a snapshot from the views of some members. With "ahead" it
// compares the views immediately, as a backup does.
func (s *Script) cut(pos []string, opt map[string]string) {
	snap := &scriptSnapshot{script: s, reader: s.node(pos[0]), by: s.placement, views: map[ring.Node]*view{}, started: s.step}
	snap.token = snapshotTokens * uint64(s.step)
	if keys, ok := opt["changed"]; ok {
		snap.changed = strings.Split(keys, ",")
	}
	var members []ring.Node
	for name := range strings.SplitSeq(pos[1], ",") {
		a := s.node(name)
		members = append(members, a.id)
		snap.views[a.id] = &view{cells: maps.Clone(a.cells), by: s.placement}
	}
	s.snapshot = snap
	var err error
	if snap.reading, err = cut.Begin(snap, members); err == nil && slices.Contains(pos, "ahead") {
		err = snap.reading.DecideAhead("", 1)
	}
	if err != nil {
		s.printf("the snapshot fails: %v", err)
	}
}

// save implements the command "save", which reads a key from the snapshot. The history records a read that
// lasted from the cut until now.
func (s *Script) save(pos []string, opt map[string]string) {
	snap, key := s.snapshot, pos[0]
	if snap.reading == nil {
		s.printf("there is no snapshot")
		return
	}
	snap.old = slices.Contains(pos, "old")
	if name, ok := opt["without"]; ok {
		delete(snap.views, s.node(name).id)
	}
	var saved version
	err := snap.reading.Each(key, true, func(it *cut.Item) error {
		saved = versionOf(&it.Value)
		return nil
	})
	if err != nil {
		s.printf("the snapshot fails: %v", err)
		if slices.Contains(snap.changed, key) {
			panic("script: the snapshot fails on a key that it should have decided at once")
		}
		return
	}
	if saved.data == 0 {
		s.printf("the snapshot has no %s", key)
	} else {
		s.printf("the snapshot has %s = %d", key, saved.data)
	}
	s.step++
	s.history = append(s.history, porcupine.Operation{
		ClientId: snapshotClientID, Input: input{kind: opGet, key: key, cutTime: snap.started}, Output: output{data: saved.data, index: saved.index},
		Call: snap.started, Return: s.step,
	})
}

// churn implements the command "churn", which overwrites a key many times. Each put uses its number as both
// token and value.
func (s *Script) churn(pos []string) {
	first, count := number(pos[2]), number(pos[3])
	s.quietly(func() {
		for i := first; i < first+count; i++ {
			n := strconv.FormatUint(i, 10)
			s.step++
			s.submit([]string{pos[0], n, "put", pos[1], n}, nil)
			s.await(s.node(pos[0]), i)
		}
	})
}

// quietly runs do and discards what it prints.
func (s *Script) quietly(do func()) {
	before := s.out.String()
	do()
	s.out.Reset()
	s.out.WriteString(before)
}

// await delivers messages and advances time until a node has answered token.
func (s *Script) await(a *scriptNode, token uint64) {
	for steps := 0; a.results[token] == 0; steps++ {
		switch {
		case steps > 1000:
			panic("script: an operation did not end")
		case s.deliverable():
			s.move("deliver", nil, nil)
		default:
			s.tick(s.settings.Hedge)
		}
	}
}

func (r *scriptSnapshot) Placement() *ring.Placement { return r.by }

func (r *scriptSnapshot) TombstonesRetained() bool { return !r.old }

func (r *scriptSnapshot) Pages(requests map[ring.Node]*cut.PageRequest) map[ring.Node]*cut.PageReply {
	replies := map[ring.Node]*cut.PageReply{}
	for m, q := range requests {
		if v := r.views[m]; v != nil {
			replies[m] = v.page(q, m)
		}
	}
	return replies
}

func (r *scriptSnapshot) Changed([]ring.Node) ([]string, error) { return slices.Clone(r.changed), nil }

func (r *scriptSnapshot) ReadCurrent(keys []string) (values []register.Value, _ error) {
	for _, key := range keys {
		r.token++
		r.script.quietly(func() {
			r.script.input(r.reader, func(a *scriptNode, now register.Now) { a.shard.Read(now, r.token, key, false, 0) })
			r.script.await(r.reader, r.token)
		})
		values = append(values, r.found)
	}
	return values, nil
}

// answered stores the result of the snapshot's own read. r may be nil.
func (r *scriptSnapshot) answered(res *register.Result) {
	if r != nil && res.Token == r.token {
		r.found = res.Value
	}
}
