package backend

// Store has everything that a service needs: keys, transactions and locks, and what Follow and Lead build on. Declare
// your variables and parameters with this type. A plugin's client, a node in your own process, a client of an agent and
// the in-memory store all implement it, so the same code runs in production and in tests.
type Store interface {
	Backend       // Get, Put, Delete, Pop, List and Close
	Transactional // Txn, and Begin for Transact
	Locker        // Lock
	TryLocker     // TryLock

	// Most programs use the rest only through Follow and Lead.
	ChangeFeed
	Watcher
	Sessions
	Fencer
}
