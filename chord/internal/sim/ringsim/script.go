package ringsim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Script drives shards with explicit commands, to reproduce a specific schedule. No message is delivered,
// no time passes and no node crashes unless a command says so. Disks sync immediately unless they are
// stalled. The clients' history is checked like that of a random run.
//
// In the commands below, NODE is one of the letters that "ring" assigns. The owners of the key k come
// first, in ownership order; client nodes are x, y and z. In a list of nodes, one of the zones east, west and
// north stands for its members. With offers=no, three members run the rounds of a larger ring, which begin with a Prepare.
//
//	ring members=N replicas=R [clients=N] [old=N] [outside=N] [zones=N+N+N] [offers=no] [SETTING=VALUE ...]
//	next [join=NODE,...] [remove=NODE,...] [replicas=N] [zones=NODE:ZONE,...] [back]
//	                    create the next configuration, which no node uses yet
//	enter NODE,...      switch these nodes to their next configuration
//	follow NODE,...     run reconfig.Enter up to the newest configuration
//	copy NODE TOKEN     run transfer.Copy in a joint configuration
//	adopt NODE TOKEN KEY FROM [epoch=N], raise NODE TOKEN FROM, purge NODE TOKEN KEY,..., epochs
//	forgettable KEY OF  list the nodes that hold OF's tombstone or have collected it
//	forget NODE TOKEN KEY OF [epoch=N], rewrite NODE TOKEN KEY [timeout=D]
//	forget-all NODE TOKEN KEY [epoch=N]   run tombstone.Forget
//	submit NODE TOKEN put|delete|pop|identity KEY [VALUE] [if=TOKEN|none] [fence=TOKEN] [timeout=D]
//	read NODE TOKEN KEY [stale] [timeout=D]
//	install NODE,... TOKEN.NUMBER   install an attempt to raise the fence of the lock l
//	seal NODE,... TOKEN.NUMBER NODE,...   tell the first nodes that the last ones sealed it
//	settle-fence NODE TOKEN KEY TOKEN.NUMBER NODE,...   settle KEY if one of the last nodes lists it
//	begin-drop NODE,... TOKEN, end-drop NODE,... TOKEN NODE,...   the last nodes supply the floor
//	cut NODE NODE,... [changed=KEY,...] [ahead], save KEY [old] [without=NODE]   take and read a snapshot
//	churn NODE KEY FIRST COUNT, cancel NODE TOKEN
//	deliver|drop|unsent|hold [N] [from=NODE] [to=NODE] [kind=KIND] [key=KEY]
//	release             put held messages back in flight
//	settle              deliver messages until none is in flight
//	inflight            list the messages that are in flight or held
//	tick D              advance time on all nodes that are not frozen
//	freeze|thaw NODE,...   a frozen node receives neither ticks nor messages
//	crash|restart NODE,...   a crash loses unsynced writes
//	stall|sync|resume NODE, fail NODE   control the disk
//	clock NODE D        move the wall clock forward or back
//	reachable NODE,... OF,... yes|no
//	slow NODE [OF ...]
//	sync-time NODE D    tell the node how long its disk takes
//	nearest NODE OF     make OF nearer to the node than all others
//	cells KEY, promises, mark NODE, busy, judge
//	trace yes|no        whether to print deliveries and syncs
type Script struct {
	// Trace makes Do print deliveries and syncs. The command "trace" sets it.
	Trace bool

	placement   *ring.Placement // of the newest configuration
	chain       []*ring.Placement
	nodes       []*scriptNode
	byID        map[ring.Node]*scriptNode
	now         time.Duration
	base        uint64 // the timestamp at which the script begins
	inFlight    []flight
	held        []flight
	settings    register.Config
	lastNewest  newestCell
	calls       map[uint64]call
	index       map[uint64]uint64 // modify index that each token read or wrote
	history     []porcupine.Operation
	fenceEvents []fenceEvent
	fenced      map[int]bool
	snapshot    *scriptSnapshot
	step        int64 // logical clock of the history
	out         strings.Builder
}

type flight struct {
	from ring.Node
	env  register.Envelope
}

// call is the pending operation of a token.
type call struct {
	node   *scriptNode
	in     input
	writes bool
	at     int64
}

// Do runs one command and returns its output.
func (s *Script) Do(cmd string, args []string) string {
	s.out.Reset()
	s.step++
	pos, opt := splitArgs(args)
	for i := range pos {
		pos[i] = s.expandZones(pos[i])
	}
	for name := range opt {
		opt[name] = s.expandZones(opt[name])
	}
	switch cmd {
	case "ring":
		s.ring(opt)
	case "submit":
		s.submit(pos, opt)
	case "read":
		s.read(pos, opt)
	case "cancel":
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) { a.shard.Cancel(now, number(pos[1])) })
	case "deliver", "drop", "unsent", "hold":
		s.move(cmd, pos, opt)
	case "trace":
		s.Trace = pos[0] == "yes"
	case "release":
		s.inFlight, s.held = append(s.inFlight, s.held...), nil
	case "settle":
		for n := 0; s.deliverable(); n++ {
			if n > 1000 {
				panic("script: messages are still in flight after 1000 rounds")
			}
			s.move("deliver", nil, nil)
		}
	case "inflight":
		for _, f := range s.inFlight {
			s.printf("%s", s.flightString(f))
		}
		for _, f := range s.held {
			s.printf("held: %s", s.flightString(f))
		}
	case "tick":
		s.tick(duration(pos[0]))
	case "cells":
		s.printCells(pos[0])
	case "promises":
		for _, a := range s.nodes {
			if a.shard != nil && a.member {
				n, floor := a.shard.Promises()
				s.printf("%s: %d explicit, floor %s", a.name, n, s.ballot(floor))
			}
		}
	case "busy":
		for _, a := range s.nodes {
			if a.shard != nil && a.shard.Busy() > 0 {
				s.printf("%s: %d", a.name, a.shard.Busy())
			}
		}
	case "judge":
		if err := s.Judge(); err != nil {
			s.printf("not linearizable: %v", err)
		} else {
			s.printf("linearizable")
		}
	case "install", "seal", "settle-fence", "begin-drop", "end-drop":
		s.fence(cmd, pos)
	case "next", "enter", "epochs", "adopt", "look", "take", "raise", "purge", "forgettable", "forget", "rewrite":
		s.onRing(cmd, pos, opt)
	case "forget-all":
		s.forgetAll(pos, opt)
	case "follow":
		for name := range strings.SplitSeq(pos[0], ",") {
			s.follow(s.node(name))
		}
	case "cut", "save", "churn":
		s.onSnapshot(cmd, pos, opt)
	case "copy":
		s.copyAll(s.node(pos[0]), number(pos[1]))
	default:
		for name := range strings.SplitSeq(pos[0], ",") {
			s.onNode(cmd, s.node(name), pos[1:])
		}
	}
	if s.out.Len() == 0 {
		return "ok\n"
	}
	return s.out.String()
}

// onNode runs a command that applies to one node.
func (s *Script) onNode(cmd string, a *scriptNode, pos []string) {
	switch cmd {
	case "freeze":
		a.frozen = true
	case "thaw":
		a.frozen = false
		s.input(a, func(a *scriptNode, now register.Now) { a.shard.Tick(now) })
	case "crash":
		a.shard, a.queue = nil, nil
		for _, token := range slices.Sorted(maps.Keys(s.calls)) {
			if s.calls[token].node == a { // the caller never gets a reply
				s.record(token, register.Result{Outcome: register.Unknown})
			}
		}
	case "restart":
		s.start(a)
	case "stall":
		a.stalled = true
	case "sync":
		s.sync(a)
	case "resume":
		a.stalled = false
		s.sync(a)
	case "fail":
		a.diskFailed = true
	case "mark":
		s.printf("%s: %s", a.name, s.time(a.mark.HighWater))
	case "clock":
		a.skew += duration(pos[0])
	case "slow":
		var slow []ring.Node
		for _, name := range pos {
			slow = append(slow, s.node(name).id)
		}
		a.shard.SetSlow(slow)
	case "sync-time":
		a.shard.SetSyncTime(duration(pos[0]))
	case "nearest":
		a.shard.SetDistances(register.Distances{s.node(pos[0]).id: 0})
	case "reachable":
		for _, of := range s.ids(pos[0]) {
			s.input(a, func(a *scriptNode, now register.Now) { a.shard.Reachable(now, of, pos[1] == "yes") })
		}
	default:
		panic("script: unknown command " + cmd)
	}
}

// Judge returns an error if the history so far is not linearizable. A write without a reply counts as
// indeterminate.
func (s *Script) Judge() error {
	history := slices.Clone(s.history)
	for _, c := range s.calls {
		if c.writes {
			history = append(history, porcupine.Operation{Input: c.in, Output: output{unknown: true}, Call: c.at, Return: math.MaxInt64 / 2})
		}
	}
	history, err := applyFences(history, s.fenceEvents, s.fenced)
	if err == nil {
		_, err = checkHistory(history)
	}
	return err
}

func (s *Script) submit(pos []string, opt map[string]string) {
	a, token, key := s.node(pos[0]), number(pos[1]), pos[3]
	c := register.Change{}
	in := input{kind: opPut, key: key}
	switch pos[2] {
	case "put":
		c.Kind, in.data = register.Put, int(number(pos[4]))
		c.Data = encodeData(in.data)
	case "delete":
		c.Kind = register.Delete
	case "pop":
		c.Kind, in.kind = register.Pop, opPop
	case "identity":
		c.Kind, in.kind = register.Identity, opGet
	default:
		panic("script: unknown change " + pos[2])
	}
	if of, ok := opt["if"]; ok {
		c.If = true
		if of != "none" {
			c.Index = s.index[number(of)]
			in.expect = s.dataOf(number(of))
		}
		in.kind = opCas
	}
	if of, ok := opt["fence"]; ok {
		in.fence = register.Fence{Key: scriptLock, Token: number(of)}
		c.Fences = []register.Fence{in.fence}
	}
	s.calls[token] = call{a, in, c.Kind != register.Identity, s.step}
	s.input(a, func(a *scriptNode, now register.Now) { a.shard.Submit(now, token, key, c, timeout(opt)) })
}

func (s *Script) read(pos []string, opt map[string]string) {
	a, token := s.node(pos[0]), number(pos[1])
	stale := slices.Contains(pos, "stale")
	in := input{kind: opGet, key: pos[2]}
	if stale {
		in.kind = opStale
	}
	s.calls[token] = call{a, in, false, s.step}
	s.input(a, func(a *scriptNode, now register.Now) { a.shard.Read(now, token, pos[2], stale, timeout(opt)) })
}

// input gives a node an input and processes the resulting Ready, including its syncs.
func (s *Script) input(a *scriptNode, do func(a *scriptNode, now register.Now)) {
	if a.shard == nil {
		return
	}
	wall := s.base + uint64((s.now+a.skew).Milliseconds())<<12
	do(a, register.Now{Mono: s.now, Wall: wall})
	r := a.shard.Ready()
	for _, env := range r.Messages {
		s.inFlight = append(s.inFlight, flight{a.id, env})
	}
	for _, of := range r.Newer {
		s.printf("%s hears of a newer configuration from %s", a.name, s.name(of))
	}
	for _, res := range r.Results {
		s.printf("%s answers %d: %s", a.name, res.Token, s.resultString(&res))
		s.record(res.Token, res)
		a.results[res.Token] = res.Outcome
		s.snapshot.answered(&res)
	}
	if err := a.shard.Err(); err != nil {
		s.printf("%s stopped: %v", a.name, err)
		a.shard = nil
	}
	a.queue = append(a.queue, r.Writes...)
	if !a.stalled {
		s.sync(a)
	}
}

// sync makes the node's queued writes durable.
func (s *Script) sync(a *scriptNode) {
	if len(a.queue) == 0 {
		return
	}
	writes := a.queue
	a.queue = nil
	for _, w := range writes {
		if w.Mark != nil {
			a.mark = *w.Mark
			continue
		}
		if w.Drop {
			delete(a.cells, w.Key)
			s.printf("%s drops %s", a.name, w.Key)
			continue
		}
		a.cells[w.Key] = w.Cell
		if s.Trace {
			s.printf("%s syncs %s %s", a.name, w.Key, s.cell(&w.Cell))
		}
	}
	seq := writes[len(writes)-1].Seq
	s.input(a, func(a *scriptNode, now register.Now) { a.shard.Synced(now, seq) })
}

// tick advances time in steps of at most 5 ms.
func (s *Script) tick(d time.Duration) {
	for end := s.now + d; s.now < end; {
		s.now = min(s.now+5*time.Millisecond, end)
		for _, a := range s.nodes {
			if !a.frozen {
				s.input(a, func(a *scriptNode, now register.Now) { a.shard.Tick(now) })
			}
		}
	}
}

// deliverable reports whether anything is in flight to a node that is not frozen.
func (s *Script) deliverable() bool {
	return slices.ContainsFunc(s.inFlight, func(f flight) bool { return !s.byID[f.env.To].frozen })
}

// move delivers, drops, returns or holds the matching messages. Messages sent in response stay in flight.
func (s *Script) move(cmd string, pos []string, opt map[string]string) {
	limit := math.MaxInt
	if len(pos) > 0 {
		limit = int(number(pos[0]))
	}
	var took, left []flight
	for _, f := range s.inFlight {
		frozen := cmd == "deliver" && s.byID[f.env.To].frozen
		if len(took) < limit && !frozen && s.matches(f, opt) {
			took = append(took, f)
		} else {
			left = append(left, f)
		}
	}
	s.inFlight = left
	for _, f := range took {
		if cmd != "deliver" || s.Trace {
			s.printf("%s%s", map[string]string{"drop": "lost: ", "unsent": "unsent: ", "hold": "held: "}[cmd], s.flightString(f))
		}
		switch cmd {
		case "hold":
			s.held = append(s.held, f)
		case "unsent":
			s.input(s.byID[f.from], func(a *scriptNode, now register.Now) { a.shard.Unsent(now, &f.env) })
		case "deliver":
			m, err := register.DecodeMessage(register.AppendMessage(nil, &f.env.Msg))
			if err != nil {
				panic(err)
			}
			s.input(s.byID[f.env.To], func(a *scriptNode, now register.Now) { a.shard.Step(now, f.from, &m) })
		}
	}
}

func (s *Script) matches(f flight, opt map[string]string) bool {
	for name, v := range opt {
		var have string
		switch name {
		case "from":
			have = s.byID[f.from].name
		case "to":
			have = s.byID[f.env.To].name
		case "kind":
			have = f.env.Msg.Kind.String()
		case "key":
			have = f.env.Msg.Key
		default:
			panic("script: unknown filter " + name)
		}
		if !slices.Contains(strings.Split(v, ","), have) {
			return false
		}
	}
	return true
}

// record adds a completed call to the history.
func (s *Script) record(token uint64, res register.Result) {
	c, ok := s.calls[token]
	if !ok {
		return // not a client's call; see "adopt" and "purge"
	}
	delete(s.calls, token)
	data := versionOf(&res.Value).data
	out := output{ok: res.Outcome == register.Done, index: res.Index}
	ret := s.step
	switch {
	case res.Outcome == register.Fenced:
		s.fenced[c.in.data] = true
		return
	case c.in.kind == opGet && out.ok:
		out = output{data: data, index: res.Index}
		c.in.data = data
	case res.Outcome == register.Unknown && c.writes:
		out, ret = output{unknown: true}, math.MaxInt64/2
	case res.Outcome != register.Done && res.Outcome != register.Refused, c.in.kind == opGet, c.in.kind == opStale:
		return
	case res.Outcome == register.Refused:
		out = output{}
	case c.in.kind == opPop:
		out.data = data
	}
	s.index[token] = res.Index
	if c.in.kind == opGet {
		c.in.data = 0
	}
	s.step++
	s.history = append(s.history, porcupine.Operation{ClientId: int(token), Input: c.in, Output: out, Call: c.at, Return: ret})
}

// dataOf returns the value that a token read or wrote.
func (s *Script) dataOf(token uint64) int {
	for _, o := range s.history {
		if o.ClientId == int(token) {
			return max(o.Input.(input).data, o.Output.(output).data)
		}
	}
	panic(fmt.Sprintf("script: token %d has no result", token))
}

func (s *Script) node(name string) *scriptNode {
	for _, a := range s.nodes {
		if a.name == name {
			return a
		}
	}
	panic("script: unknown node " + name)
}

// splitArgs separates positional arguments from NAME=VALUE options.
func splitArgs(args []string) (pos []string, opt map[string]string) {
	opt = map[string]string{}
	for _, a := range args {
		if name, v, ok := strings.Cut(a, "="); ok {
			opt[name] = v
		} else {
			pos = append(pos, a)
		}
	}
	return pos, opt
}

func timeout(opt map[string]string) time.Duration {
	if v, ok := opt["timeout"]; ok {
		return duration(v)
	}
	return 0
}

func duration(v string) time.Duration {
	d, err := time.ParseDuration(v)
	if err != nil {
		panic(err)
	}
	return d
}

func number(v string) uint64 {
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}
