package conftext

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"unicode"
)

// TrimSpace removes the white space around a value, including the zero-width kinds that pasted text can have.
func TrimSpace(v string) string {
	return strings.TrimFunc(v, func(r rune) bool { return unicode.IsSpace(r) || r == '\u200b' || r == '\ufeff' })
}

// TrimPath is like TrimSpace, but keeps the spaces if a file of that very name exists. Versions up to 0.3.0
// created such data directories.
func TrimPath(v string) string {
	if v = strings.TrimRight(v, "\r\n"); v == TrimSpace(v) || exists(v) {
		return v
	}
	return TrimSpace(v)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// JoinJSONList converts a JSON list of strings to the comma-separated form of the node's settings, and returns any
// other value unchanged. A host passes the lists in its configuration file as JSON.
func JoinJSONList(value string) string {
	var all []string
	if json.Unmarshal([]byte(value), &all) != nil {
		return value
	}
	return strings.Join(all, ",")
}

// urlStart also matches "s3:/bucket", which is more likely a typo than a directory.
var urlStart = regexp.MustCompile(`^(?i:[a-z][a-z0-9+.-]+://|s3:)`)

// IsURL reports whether a location is meant as a URL rather than a path.
func IsURL(location string) bool { return urlStart.MatchString(location) }
