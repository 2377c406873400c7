package hostkeys

import (
	"path"
	"strings"
)

// IsShared reports whether standbys may read a key from the storage and act on it, as they do with the keyring. That
// goes for all of core/ except the lockouts of users, which anybody's login can write.
func IsShared(key string) bool {
	return strings.HasPrefix(key, "core/") && !strings.HasPrefix(key, "core/login/")
}

// TableOf returns the folder of a key that is part of a table: the mounts, namespaces, entities or groups. A server
// checks only in its memory that their names are unique, and may store each attempt to add one under a new key.
func TableOf(key string) (folder string, ok bool) {
	folder, _ = path.Split(key)
	isIdentity := strings.Contains(folder, "/packer/") && strings.HasSuffix(folder, "/buckets/")
	return folder, isIdentity || IsShared(withoutNamespace(key))
}

// withoutNamespace returns a key relative to its namespace, each of which has a core/ of its own in OpenBao.
func withoutNamespace(key string) string {
	if rest, ok := strings.CutPrefix(key, "namespaces/"); ok {
		_, key, _ = strings.Cut(rest, "/")
	}
	return key
}
