package hostkeys

import (
	"path"
	"regexp"
	"strings"
)

// uiHeaders begins the two keys with the headers of the UI. A server reads them in any state, and does not start if it cannot.
const uiHeaders = "sys/uiconfig"

// IsShared reports whether standbys may read a key from the storage and act on it, as they do with the keyring.
func IsShared(key string) bool { return isCoreState(key) || strings.HasPrefix(key, uiHeaders) }

// isCoreState reports whether a key is in the core/ of a namespace, except the lockouts of users, which anybody's login can write.
func isCoreState(key string) bool {
	key = withoutNamespace(key)
	return strings.HasPrefix(key, Core) && !strings.HasPrefix(key, "core/login/")
}

// IsKeyringUpgrade reports whether a key tells standbys of a rotation. They find each such key once.
func IsKeyringUpgrade(key string) bool {
	return strings.HasPrefix(withoutNamespace(key), Core+"upgrade/")
}

// The keys of kv version 1 can have any name, but it uses no transactions.
var (
	authSettings = regexp.MustCompile(`^auth/[^/]+/config(/|$)`)
	// engineSettings matches those of kv version 2 and other engines, and the connections and passwords of databases.
	engineSettings = regexp.MustCompile(`^logical/[^/]+/([0-9a-f-]{36}/)?(config(/|$)|static-role/)`)
	// cachedKeys matches transit keys. It also matches the salt and the key with which a mount names its entries, which it
	// creates in its first transaction.
	cachedKeys = regexp.MustCompile(`^(logical/[^/]+/([0-9a-f-]{36}/)?(policy/|salt$)|auth/[^/]+/salt$)`)
)

// IsAppliedEarly reports whether a server may act on a change of a key before it is stored, and go on doing so after an
// error. It has then changed its memory, or a password in another system.
func IsAppliedEarly(key string, inTransaction bool) bool {
	key = withoutNamespace(key)
	return authSettings.MatchString(key) || inTransaction && (engineSettings.MatchString(key) || cachedKeys.MatchString(key))
}

// IsCachedOnceCreated reports whether a server that creates a key in a transaction uses it from the end of that put on.
func IsCachedOnceCreated(key string) bool { return cachedKeys.MatchString(withoutNamespace(key)) }

// ArchiveOf returns the key that holds the versions of such a key, or the key itself if it is a salt.
func ArchiveOf(key string) string { return strings.Replace(key, "/policy/", "/archive/", 1) }

var writeAheadLog = regexp.MustCompile(`^logical/[^/]+/wal/`)

// IsWAL reports whether a key is in an engine's write-ahead log. The engine puts one before it changes another system.
func IsWAL(key string) bool { return writeAheadLog.MatchString(withoutNamespace(key)) }

// IsWALFolder reports whether a folder is that log itself.
func IsWALFolder(folder string) bool {
	folder = withoutNamespace(folder)
	return folder != "" && writeAheadLog.FindString(folder) == folder
}

var rootCredential = regexp.MustCompile(`^((?:` + Namespaces + `[^/]+/)?logical/[^/]+/)config(/root)?$`)

// WALOfRootCredential returns the folder of the write-ahead log that belongs to a key, if that may hold the credential
// with which an engine manages another system.
func WALOfRootCredential(key string) (folder string, ok bool) { return walOf(rootCredential, key) }

var databaseConnection = regexp.MustCompile(`^((?:` + Namespaces + `[^/]+/)?logical/[^/]+/)config/`)

// WALOfConnection returns the folder of the write-ahead log that belongs to a key, if that may be a database's connection.
func WALOfConnection(key string) (folder string, ok bool) { return walOf(databaseConnection, key) }

// walOf returns the folder of a mount's write-ahead log, if a key matches a pattern whose first group is that mount.
func walOf(pattern *regexp.Regexp, key string) (folder string, ok bool) {
	m := pattern.FindStringSubmatch(key)
	if m == nil {
		return "", false
	}
	return m[1] + "wal/", true
}

var keyArchive = regexp.MustCompile(`^((?:` + Namespaces + `[^/]+/)?logical/[^/]+/)archive/([^/]+)$`)

// PolicyOfArchive returns the key that holds a transit key's settings, if the given one may hold its versions.
func PolicyOfArchive(key string) (policy string, ok bool) {
	m := keyArchive.FindStringSubmatch(key)
	if m == nil {
		return "", false
	}
	return m[1] + "policy/" + m[2], true
}

// IsLease reports whether a key or folder is among the leases, which a server loads after its takeover.
func IsLease(key string) bool { return strings.HasPrefix(withoutNamespace(key), "sys/expire/id/") }

// IsToken reports whether a key holds a token. A server overwrites one when it revokes the token or its parent, or
// counts one of its limited uses.
func IsToken(key string) bool { return strings.HasPrefix(withoutNamespace(key), "sys/token/id/") }

var transitKey = regexp.MustCompile(`^logical/[^/]+/(archive|policy)/[^/]+$`)

// IsEssential reports whether a failed put of a key can leave a server in a wrong state that a second request does not
// repair. It takes a token for revoked, has stored half of a transit key, or goes on with what IsAppliedEarly.
func IsEssential(key string, inTransaction bool) bool {
	return IsToken(key) || transitKey.MatchString(withoutNamespace(key)) || IsAppliedEarly(key, inTransaction)
}

// ChildrenOfToken returns the folder that names the children of a token. A token with limited uses cannot have any.
func ChildrenOfToken(key string) (folder string) {
	return strings.Replace(key, "sys/token/id/", "sys/token/parent/", 1) + "/"
}

// TableOf returns the folder of a key that is part of a table: the mounts, namespaces, entities or groups. A server
// checks only in its memory that their names are unique, and may store each attempt to add one under a new key.
func TableOf(key string) (folder string, ok bool) {
	folder, _ = path.Split(key)
	isIdentity := strings.Contains(folder, "/packer/") && strings.HasSuffix(folder, "/buckets/")
	return folder, isIdentity || isCoreState(key)
}

// withoutNamespace returns a key relative to its namespace, each of which has a core/ of its own in OpenBao.
func withoutNamespace(key string) string {
	if rest, ok := strings.CutPrefix(key, Namespaces); ok {
		_, key, _ = strings.Cut(rest, "/")
	}
	return key
}
