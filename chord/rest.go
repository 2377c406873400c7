package chord

import "time"

// What a node looks after has goroutines of their own. Most of what a node costs at rest is that
// it wakes, not what it does then. So they look seldom as long as nothing happens, and all at
// the same moments.
const (
	// busyLook is how often they look while something is under way.
	busyLook = 200 * time.Millisecond
	// restLook is how often they do else.
	restLook = 500 * time.Millisecond
)

// nextLook tells when it is time to look again, which is so once in that long.
func (n *Node) nextLook(every time.Duration) <-chan time.Time {
	return time.After(every - n.mono()%every)
}
