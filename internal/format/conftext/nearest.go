package conftext

import (
	"slices"
	"strings"

	"github.com/agext/levenshtein"
)

// Nearest returns the name with the smallest edit distance to word, or the first one in case of a tie. It
// panics if names is empty.
func Nearest(word string, names []string) string {
	return slices.MinFunc(names, func(a, b string) int { return distance(word, a) - distance(word, b) })
}

// distance returns the Levenshtein distance between a and b.
func distance(a, b string) int { return levenshtein.Distance(a, b, nil) }

// Near is like Nearest, but returns "" if no name is close enough for word to be a likely typo.
func Near(word string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	name := Nearest(word, names)
	if distance(word, name) > max(1, min(len(word), len(name))/2) {
		return ""
	}
	return name
}

// Misspelled is a stricter Near, for a word that may be a valid name that the caller does not know. It ignores
// case, and allows one edit for every four characters of the name.
func Misspelled(word string, names []string) string {
	word = strings.ToLower(word)
	name := Near(word, names)
	if distance(word, name) > len(name)/4 {
		return ""
	}
	return name
}
