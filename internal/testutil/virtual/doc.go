// Package virtual runs tests of networked code in virtual time, on an in-memory network.
//
// Such a test uses the real timeouts, and a duration that it measures does not depend on the machine. The tests under
// chord use this package through chord/internal/ringtest:
//
//	func TestLeave(t *testing.T) { ringtest.Virtual(t, testLeave) }
//
// Tests that are bound by the CPU or fill a disk run on real sockets instead, and their timeouts only end a hang.
//
// # Pitfalls
//
//   - If a test hangs and uses a whole core, a loop never blocks, so no time passes. Pause between its attempts.
//   - If a test hangs with a goroutine in sync.Mutex.Lock, the holder waits for a timer or the network. Use
//     chanlock.Mutex.
//   - "synctest channel from outside bubble" means that tests share a channel, through a global pool or Go's DNS
//     resolver. Give the channel an owner, and use IP addresses.
package virtual
