package hostkeys

import (
	"slices"
	"strings"
)

// takeoverKeys are the keys, and the folders of the keys, that Vault or OpenBao must write to become active.
var takeoverKeys = []string{"/core/lock", "/core/keyring", "/core/leader/", "/core/cluster/", "/core/versions/"}

// InTakeover reports whether a server may have to write a key before it can serve even reads. The server's keys may be in any folder.
func InTakeover(key string) bool {
	path := "/" + key
	return slices.ContainsFunc(takeoverKeys, func(k string) bool {
		if strings.HasSuffix(k, "/") {
			return strings.Contains(path, k)
		}
		return strings.HasSuffix(path, k)
	})
}
