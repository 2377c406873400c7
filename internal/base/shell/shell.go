// Package shell quotes text for the commands that messages offer for pasting.
package shell

import (
	"regexp"
	"slices"
	"strings"
)

// plain matches the words that a POSIX shell takes literally. Zsh expands a leading equals sign.
var plain = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// Quote returns text as one word of a POSIX shell.
func Quote(text string) string {
	if plain.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Operands quotes the last arguments of a command. They follow "--" if one of them would pass for a flag.
func Operands(texts ...string) string {
	var words []string
	if slices.ContainsFunc(texts, func(text string) bool { return strings.HasPrefix(text, "-") }) {
		words = append(words, "--")
	}
	for _, text := range texts {
		words = append(words, Quote(text))
	}
	return strings.Join(words, " ")
}
