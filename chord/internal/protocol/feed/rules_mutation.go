//go:build mutation

package feed

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("feedfew", "feedsettle", "feedintent", "feedcommitted", "feedvotes", "feedtrimmed", "feedlogid",
	"feedadmitscan", "feedadmitlater", "feedreportall", "feedreported", "feedepoch", "feedpast", "feedinterrupted",
	"feedvaluequorum", "feedvalueended", "feedvalueintent")

func holds(r rule) bool { return Rules.Holds(int(r)) }
