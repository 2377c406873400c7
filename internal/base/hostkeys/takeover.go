package hostkeys

import (
	"slices"
	"strings"
)

// takeoverKeys are the keys, and the folders of the keys, that Vault or OpenBao must write to become active.
var takeoverKeys = []string{"lock", "leader/", "cluster/", "versions/", "keyring"}

// InTakeover reports whether a server may have to write a key before it can serve even reads. The server's keys may be in any folder.
func InTakeover(key string) bool {
	_, name, found := strings.Cut("/"+key, "/core/")
	return found && slices.ContainsFunc(takeoverKeys, func(k string) bool {
		return name == k || strings.HasSuffix(k, "/") && strings.HasPrefix(name, k)
	})
}
