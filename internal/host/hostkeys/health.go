package hostkeys

// IsNeededForHealth reports whether a server reads a key or prefix to report its health and its seal's status. No
// right of a client depends on these keys.
func IsNeededForHealth(key string) bool {
	switch key {
	case Core, Keyring, StoredRootKey, RecoveryConfig, "core/seal-config", "core/cluster/local/info":
		return true
	}
	return false
}
