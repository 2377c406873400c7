package agent

import (
	"context"
	"net"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// relistenInterval is the pause between two attempts to open an optional listener.
const relistenInterval = time.Second

// optionalListener is a listener that a node can run without.
type optionalListener struct {
	// what names the listener in messages, and remedy says what to do while it is closed.
	what, remedy string
	listen       func() (net.Listener, error)
	// serve returns when the listener fails or is closed.
	serve func(net.Listener) error
}

// keepListening makes one attempt to open o, and then serves it until the node is closed. While o is not open,
// status has a warning and the node keeps trying.
func (n *Node) keepListening(o optionalListener) {
	l := n.tryListening(o)
	n.serving.Go(func() {
		for {
			if l != nil {
				n.serveUntilClosed(o, l)
			}
			select {
			case <-time.After(relistenInterval):
				l = n.tryListening(o)
			case <-n.ctx.Done():
				return
			}
		}
	})
}

// tryListening returns nil if o cannot be opened.
func (n *Node) tryListening(o optionalListener) net.Listener {
	l, err := o.listen()
	if err == nil {
		n.problems.Put(o.what)
		return l
	}
	n.problems.Put(o.what, problem.ListenerClosed.About(o.what, "%s is not open: %v. %s", o.what, err, o.remedy))
	return nil
}

func (n *Node) serveUntilClosed(o optionalListener, l net.Listener) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	n.serving.Go(func() {
		<-ctx.Done()
		l.Close() // the server may have closed it already
	})
	if err := o.serve(l); n.ctx.Err() == nil {
		n.log.Error("stopped serving "+o.what+"; opening it again", "error", err)
	}
}
