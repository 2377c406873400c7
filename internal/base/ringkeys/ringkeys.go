// Package ringkeys names those of the ring's reserved keys that code outside the node must know too. They are part of
// the data directory's format.
package ringkeys

const (
	// InternalPrefix starts all keys that are hidden from hosts, and FirstHostKey sorts just after them.
	InternalPrefix, FirstHostKey = "\x00", "\x01"
	// Configuration is the register that holds the ring's configuration.
	Configuration = "\x00ring"
	// AccessPrefix starts the keys of the ring's own records, such as ACL tokens.
	AccessPrefix = "\x00access/"
	// ACLState is the name, after AccessPrefix, of the record that exists once ACLs are enabled.
	ACLState = "state"
)
