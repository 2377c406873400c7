package hostkeys

import "regexp"

// rootKeyCopy matches the root key under the names of Vault and of OpenBao, and what lets a running server learn a new one.
var rootKeyCopy = regexp.MustCompile(`^core/(?:master|root-key|shamir-kek|seal-config|upgrade/\d+)$`)

// FollowsRekey reports whether a server needs the current version of a key of a namespace once a rekey has replaced the
// StoredRootKey and the Keyring.
func FollowsRekey(key string) bool { return rootKeyCopy.MatchString(key) }
