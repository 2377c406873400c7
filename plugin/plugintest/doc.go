// Package plugintest runs a ring of real plugins inside a test, and adds, retires, kills, freezes and isolates its members.
//
//	func TestCounter(t *testing.T) {
//		ring := plugintest.Start(t, plugintest.Config{})
//		increment(t, ring.Client(0))
//		ring.Kill(0)
//		increment(t, ring.Client(1))
//	}
//
// A rollout replaces one member after the other:
//
//	for old := range 3 {
//		ring.AwaitReady(ring.Add())
//		if err := ring.Retire(old); err != nil {
//			t.Fatal(err)
//		}
//	}
//
// A ring needs no privileges. It has its own loopback ports and temporary directories, so tests may run in parallel.
// When the test ends, the ring is removed, and its log is printed if the test has failed.
//
// For a test that needs no faults, package backend/memory is faster.
package plugintest
