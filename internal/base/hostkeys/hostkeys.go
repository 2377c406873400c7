// Package hostkeys names the keys that the adapters for hosts store for their own use. They are ordinary keys,
// so that rings of earlier versions can hold them, but they are nobody's data.
package hostkeys

import "strings"

// Journal is the prefix of the journal through which standbys follow the active server; see package mirror. It
// begins with the last code point, which Unicode reserves for internal use, so it sorts after the keys of users.
const Journal = "\U0010FFFFchord-journal/"

// InJournal reports whether a key, or the name of a folder, belongs to the journal.
func InJournal(key string) bool { return strings.HasPrefix(key, Journal) }
