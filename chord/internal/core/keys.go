package core

import "github.com/chord-plugin/chord-plugin/internal/base/ringkeys"

// InternalPrefix starts all keys that are hidden from hosts.
const InternalPrefix = ringkeys.InternalPrefix

// AccessPrefix starts the keys of the ring's own records, such as ACL tokens. Hosts can neither see nor
// change them.
const AccessPrefix = ringkeys.AccessPrefix

// RingKey is the register that holds the configuration. It does not exist until the first ring change,
// because the configuration of epoch 1 comes from the bootstrap.
const RingKey = ringkeys.Configuration

// VoteKey is the internal key under which a member stores its vote in the bootstrap.
const VoteKey = "\x00founding"
