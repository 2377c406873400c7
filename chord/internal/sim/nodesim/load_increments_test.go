//go:build nodesim

package nodesim

import (
	"context"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
)

// A backupChain keeps a copy of all keys from a snapshot and its increments, which any node may read.
type backupChain struct {
	*callers
	// point is nil until there is a snapshot.
	point map[string]string
	mark  increment.Mark
}

// A pointJudge is called before an increment is read. It returns the function that judges the resulting point.
type pointJudge func() func(name string, point map[string]string)

// startIncrements saves increments in half of the runs. judge may be nil.
func startIncrements(c *callers, judge pointJudge) {
	b := &backupChain{callers: c}
	c.loop(rand.N(2), time.Second, func() {
		if b.point == nil {
			b.begin()
		} else {
			b.advance(judge)
		}
	})
}

func (b *backupChain) begin() {
	_, _, err := b.callAt("changes", func(ctx context.Context, p *process) error {
		first, err := p.node.Changes(ctx, backend.ChangesQuery{})
		if err == nil {
			b.mark = increment.Mark{Cursor: first.Cursor}
		}
		return err
	})
	if err == nil {
		b.point = b.snapshot()
	}
}

// snapshot returns what a snapshot holds, or nil if it fails.
func (b *backupChain) snapshot() map[string]string {
	keys := map[string]string{}
	_, _, err := b.callAt("snapshot", func(ctx context.Context, p *process) error {
		return p.node.ReadInstant(ctx, func(at ringadmin.Instance) error {
			return at.Each("", true, func(e *ringadmin.InstantEntry) error {
				if !e.Fleeting {
					keys[e.Key] = string(e.Value)
				}
				return nil
			})
		})
	})
	if err != nil {
		return nil
	}
	return keys
}

// advance applies the next increment. Sometimes it also applies that to a new snapshot, which must give the same keys.
func (b *backupChain) advance(judge pointJudge) {
	var other map[string]string
	if oneIn(4) {
		other = b.snapshot()
	}
	verdict := func(string, map[string]string) {}
	if judge != nil {
		verdict = judge()
	}
	var inc *increment.Increment
	name, _, err := b.callAt("snapshot", func(ctx context.Context, p *process) (err error) {
		inc, err = p.node.ReadIncrement(ctx, b.mark)
		return err
	})
	if backend.CodeOf(err) == backend.TooOld {
		b.point = nil
	}
	if err != nil {
		return
	}
	b.logf("     an increment of %d keys", len(inc.Changes))
	b.mark = inc.Next
	applyIncrement(b.point, inc)
	verdict(name, b.point)
	if other == nil {
		return
	}
	applyIncrement(other, inc)
	if !maps.Equal(other, b.point) {
		b.failf("safety", "%s leads from the last point to %.40q, but from a snapshot to %.40q", name, b.point, other)
	}
}

func applyIncrement(keys map[string]string, inc *increment.Increment) {
	for _, c := range inc.Changes {
		delete(keys, c.Key)
		if c.Entry != nil {
			keys[c.Key] = string(c.Entry.Value)
		}
	}
}
