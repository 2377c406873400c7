package hostkeys

import (
	"cmp"
	"fmt"
	"strings"
)

// versions has a key for each version that has been active on a storage, such as 2.7.4.
const versions = "core/versions/"

// A Release is a version of a server without its patch level. The zero value is an unknown one.
type Release struct{ Major, Minor int }

// ParseRelease returns the release of a text that begins with a version, or else the zero value.
func ParseRelease(version string) (r Release) {
	_, err := fmt.Sscanf(version, "%d.%d", &r.Major, &r.Minor)
	if err != nil {
		return Release{}
	}
	return r
}

// AtLeast reports whether r is the given release or a later one.
func (r Release) AtLeast(major, minor int) bool {
	return cmp.Or(cmp.Compare(r.Major, major), cmp.Compare(r.Minor, minor)) >= 0
}

func (r Release) String() string { return fmt.Sprintf("%d.%d", r.Major, r.Minor) }

// Traits is what the names of its keys reveal about a cluster.
type Traits struct {
	// IsOpenBao is set if the mount table has a key for each entry, which OpenBao writes to a storage with transactions.
	IsOpenBao bool
	// Release is the newest that has been active.
	Release Release
	// HasOwnSeal is set if any namespace has its own seal.
	HasOwnSeal bool
}

// Add takes a key of the cluster into account.
func (t *Traits) Add(key string) {
	switch {
	case strings.HasPrefix(key, versions):
		r := ParseRelease(key[len(versions):])
		if r.AtLeast(t.Release.Major, t.Release.Minor) {
			t.Release = r
		}
	case strings.HasPrefix(key, "core/mounts/"):
		t.IsOpenBao = true
	case strings.HasSuffix(key, Keyring) && IsNamespaceKeyring(key): // The suffix spares most keys a regular expression.
		t.IsOpenBao, t.HasOwnSeal = true, true
	}
}
