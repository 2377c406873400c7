package history

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A place is the folder under which a key is counted.
type place struct {
	prefix, mount, holds string
	// isBookkeeping is set for what a server changes all the time by itself.
	isBookkeeping bool
}

// serverPlaces are the folders of a namespace other than its mounts. The first that matches applies.
var serverPlaces = []place{
	{prefix: hostkeys.Tokens, holds: "tokens", isBookkeeping: true},
	{prefix: hostkeys.Leases, holds: "leases", isBookkeeping: true},
	{prefix: hostkeys.Counters, isBookkeeping: true},
	{prefix: hostkeys.Policies, holds: "policies"},
	{prefix: hostkeys.NamespaceTable, holds: "namespaces"},
	{prefix: hostkeys.Leaders, isBookkeeping: true},
	{prefix: hostkeys.ClusterInfo, isBookkeeping: true},
}

// placeOf returns the place of a key. A server's keys may follow a postgres_prefix of any depth. Other keys count under
// their first folder.
func placeOf(key string) place {
	for start := 0; ; {
		if p, ok := placeInServer(key[start:]); ok {
			p.prefix = key[:start] + p.prefix
			return p
		}
		slash := strings.IndexByte(key[start:], '/')
		if slash < 0 {
			return place{prefix: key[:strings.IndexByte(key, '/')+1]}
		}
		start += slash + 1
	}
}

func placeInServer(key string) (_ place, ok bool) {
	if !hostkeys.IsServerKey(key) {
		return place{}, false
	}
	namespace, key := hostkeys.SplitNamespace(key)
	p, ok := placeInNamespace(key)
	p.prefix = namespace + p.prefix
	return p, ok
}

func placeInNamespace(key string) (_ place, ok bool) {
	if uuid, inMount := hostkeys.SplitMount(key); uuid != "" {
		// Each write to a secret that has many versions deletes the oldest, which would hide the deletion of a secret.
		return place{prefix: hostkeys.Mounts + uuid + "/", mount: uuid, isBookkeeping: hostkeys.IsSecretVersion(inMount)}, true
	}
	if i := slices.IndexFunc(serverPlaces, func(p place) bool { return strings.HasPrefix(key, p.prefix) }); i >= 0 {
		return serverPlaces[i], true
	}
	if folder := hostkeys.AuthFolder(key); folder != "" {
		return place{prefix: folder, holds: "an auth method"}, true
	}
	switch table := strings.Join(strings.SplitN(key+"/", "/", 3)[:2], "/"); {
	case hostkeys.InMountTable(key):
		return place{prefix: table, holds: "the list of mounts"}, true
	case hostkeys.InAuthTable(key):
		return place{prefix: table, holds: "the list of auth methods"}, true
	case key == hostkeys.ActiveLock, key == hostkeys.ShortLock, key == hostkeys.Keyring:
		// A server also rewrites its keyring to count encryptions.
		return place{prefix: key, isBookkeeping: true}, true
	}
	return place{}, false
}
