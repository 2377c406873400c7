package hostkeys

import (
	"path"
	"regexp"
	"strings"
)

// This file holds what we assume about where the hosts keep mounts, tokens and identities. The values are encrypted, so
// only the names of the keys can tell.

const uuidPattern = `[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`

// The folders of each namespace.
const (
	// Mounts has a folder for each secrets engine, which is named by the mount's UUID.
	Mounts = "logical/"
	// Tokens and Policies are where a server looks up what a request may do.
	Tokens   = "sys/token/"
	Policies = "sys/policy/"
	// Leases has all leases, and TokenLeases those that say when a token expires.
	Leases      = "sys/expire/"
	TokenLeases = "sys/expire/id/auth/"
	// NamespaceTable has a key for each namespace directly below this one.
	NamespaceTable = "core/namespaces/"
	// Leaders has the address of each active server, ClusterInfo what the servers tell each other, and Counters their
	// statistics.
	Leaders     = "core/leader/"
	ClusterInfo = "core/cluster/"
	Counters    = "sys/counters/"
	// AuditSalts and AuditedHeaders decide what the records of an audit device look like.
	AuditSalts     = "audit/"
	AuditedHeaders = "sys/audited-headers-config/"
	// Identities is the folder of the identity engine that has the entities and groups.
	Identities = "packer/"
)

var (
	namespaceFolder = regexp.MustCompile(`^` + Namespaces + uuidPattern + `/`)
	mountFolder     = regexp.MustCompile(`^` + Mounts + `(` + uuidPattern + `)/`)
	authFolder      = regexp.MustCompile(`^auth/` + uuidPattern + `/`)
	// OpenBao has a key for each entry of these tables, and Vault one for all.
	mountTable = regexp.MustCompile(`^core/(?:local-)?mounts(?:/|$)`)
	authTable  = regexp.MustCompile(`^core/(?:local-)?auth(?:/|$)`)
	auditTable = regexp.MustCompile(`^core/(?:local-)?audit(?:/|$)`)

	// identityPath matches a bucket of identities, or its folder.
	identityPath = regexp.MustCompile(`^` + Identities + `(?:group/|local-aliases/)?buckets/\d*$`)
	versionedKey = regexp.MustCompile(`^` + uuidPattern + `/(?:metadata|versions|policy)/`)
	// secretVersion matches the key of one version of such a secret.
	secretVersion = regexp.MustCompile(`^` + uuidPattern + `/versions/`)
	// outsideKey matches the settings and accounts of the built-in engines that connect to other systems, and of those
	// that issue certificates.
	outsideKey = regexp.MustCompile(`^(?:config$|(?:config|roles?|roleset|library|wal|static-[a-z]+|impersonated-account)/)`)
)

// SplitNamespace returns the folder of a key's namespace, which is empty for the root, and the rest of the key.
func SplitNamespace(key string) (folder, rest string) {
	folder = namespaceFolder.FindString(key)
	return folder, strings.TrimPrefix(key, folder)
}

// SplitMount returns the UUID of the secrets engine that has a key of a namespace, or "", and the engine's name for the key.
func SplitMount(key string) (uuid, rest string) {
	m := mountFolder.FindStringSubmatch(key)
	if m == nil {
		return "", key
	}
	return m[1], key[len(m[0]):]
}

// AuthFolder returns the folder of the auth method that has a key of a namespace, or "".
func AuthFolder(key string) string { return authFolder.FindString(key) }

// InMountTable reports whether a key of a namespace lists its secrets engines.
func InMountTable(key string) bool { return mountTable.MatchString(key) }

// InAuthTable reports whether a key of a namespace lists its auth methods.
func InAuthTable(key string) bool { return authTable.MatchString(key) }

// InAuditTable reports whether a key of a namespace lists its audit devices.
func InAuditTable(key string) bool { return auditTable.MatchString(key) }

// HasIdentities reports whether a key of an engine holds entities or groups.
func HasIdentities(key string) bool {
	return identityPath.MatchString(key) && !strings.HasSuffix(key, "/")
}

// InIdentities reports whether a key or folder of a cluster may belong to the entities and groups of a namespace.
func InIdentities(key string) bool {
	if !strings.Contains(key, "/"+Identities) {
		return false
	}
	_, key = SplitNamespace(key)
	mount, rest := SplitMount(key)
	return mount != "" && identityPath.MatchString(rest) // A mount of kv version 1 can have a folder named packer too.
}

// LocalAliasesOf returns the folder of a cluster's key, if that holds the aliases of a namespace's local auth methods.
func LocalAliasesOf(key string) (folder string, ok bool) {
	folder, _ = path.Split(key)
	return folder, strings.HasSuffix(folder, "/"+Identities+"local-aliases/buckets/") && InIdentities(key)
}

// IsVersioned reports whether a key of an engine shows that to be kv version 2.
func IsVersioned(key string) bool { return versionedKey.MatchString(key) }

// IsSecretVersion reports whether a key of an engine has one version of a secret in kv version 2.
func IsSecretVersion(key string) bool { return secretVersion.MatchString(key) }

// MayReachOutside reports whether a key of an engine may let it act on another system, as by rotating a password. A secret
// of kv version 1 can have the same name.
func MayReachOutside(key string) bool { return outsideKey.MatchString(key) }
