package ringkeys

import "strings"

const (
	// HostLock is the lock that makes a server of Vault or OpenBao active. On the socket, it follows the server's prefix.
	HostLock = "core/lock"
	// FirstIdleToken is below every real token.
	FirstIdleToken = 1
)

// IsHostLock reports whether a lock is HostLock, in any folder.
func IsHostLock(lock string) bool { return lock == HostLock || strings.HasSuffix(lock, "/"+HostLock) }

// IsIdleFence reports whether a fence is one with which a server writes while nobody holds its lock, as during an
// initialization. Such a fence is valid until a holder raises a higher one. inForce is the lock's raised token, or 0.
func IsIdleFence(lock string, token, inForce uint64) bool {
	return IsHostLock(lock) && (token == FirstIdleToken || inForce != 0 && token > inForce)
}
