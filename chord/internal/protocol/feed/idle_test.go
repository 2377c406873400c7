package feed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestSkipMovesOnlyPositionsThatWereAtTheEnd(t *testing.T) {
	at := func(n uint64) Position { return Position{Log: 1, Number: n} }
	read, held, unread, ahead := testNode(0), testNode(1), testNode(2), testNode(3)
	c := newCursor(testConf(1, upTo(4)...), Scope{})
	for _, m := range []ring.Node{read, held, unread, ahead} {
		c.places[m] = place{at: at(10), state: counted}
	}
	idle := &Idle{Read: map[ring.Node]Position{read: at(10), held: at(11), ahead: at(10)}, Unread: map[ring.Node]Position{unread: at(10)}}
	next := c.Skip(idle, map[ring.Node]Position{read: at(20), held: at(20), unread: at(20), ahead: at(5), testNode(4): at(20)})
	require.Equal(t, map[ring.Node]Position{read: at(20), held: at(10), unread: at(20), ahead: at(10)}, next.Positions())
	require.Equal(t, at(10), c.Positions()[read], "a cursor is immutable")
}
