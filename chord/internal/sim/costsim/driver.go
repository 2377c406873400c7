package costsim

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// driver connects a shard to the simulated disk, network and clock.
type driver struct {
	node  *node
	shard *register.Shard
	alarm alarm
}

// request starts an operation on a shard.
type request func(s *register.Shard, now register.Now, token uint64)

func changeOf(key string, c register.Change) request {
	return func(s *register.Shard, now register.Now, token uint64) { s.Submit(now, token, key, c, timeout) }
}

func readOf(key string) request {
	return func(s *register.Shard, now register.Now, token uint64) { s.Read(now, token, key, false, timeout) }
}

// begin starts an operation. done receives its result in a separate event.
func (d *driver) begin(req request, done func(register.Result)) {
	n := d.node
	n.lastToken++
	n.calls[n.lastToken] = done
	d.apply(func(s *register.Shard, now register.Now) { req(s, now, n.lastToken) })
}

// apply gives the shard one input and dispatches its output.
func (d *driver) apply(input func(s *register.Shard, now register.Now)) {
	if d.node.frozen {
		return
	}
	input(d.shard, d.node.ring.now())
	ready := d.shard.Ready()
	if len(ready.Writes) > 0 {
		d.write(ready.Writes)
		d.node.disk.sync()
	}
	d.dispatch(&ready)
}

// write stores the shard's writes, without starting a sync.
func (d *driver) write(writes []register.Write) {
	if len(writes) == 0 {
		return
	}
	seq := writes[len(writes)-1].Seq
	d.node.disk.writeCells(writes, func() {
		d.apply(func(s *register.Shard, now register.Now) { s.Synced(now, seq) })
	})
}

// dispatch dispatches all output but the writes.
func (d *driver) dispatch(ready *register.Ready) {
	n := d.node
	for i := range ready.Messages {
		d.send(&ready.Messages[i])
	}
	for _, res := range ready.Results {
		done := n.calls[res.Token]
		delete(n.calls, res.Token)
		n.schedule(0, func() { done(res) })
	}
	if at, ok := d.shard.Deadline(); ok {
		d.alarm.set(n, at, func() { d.apply((*register.Shard).Tick) })
	}
}

func (d *driver) send(env *register.Envelope) {
	from, to, body := d.node, d.node.ring.byNode[env.To], register.AppendMessage(nil, &env.Msg)
	sent := from.send(to, len(body), func() {
		msg, err := register.DecodeMessage(body)
		if err != nil {
			panic(fmt.Sprintf("costsim: decode a message from %s: %v", from.info.Name, err))
		}
		to.driver(msg.Key).apply(func(s *register.Shard, now register.Now) { s.Step(now, from.id, &msg) })
	})
	if !sent {
		from.schedule(0, func() { d.apply(func(s *register.Shard, now register.Now) { s.Unsent(now, env) }) })
	}
}
