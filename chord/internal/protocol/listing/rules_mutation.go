//go:build mutation

package listing

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("listfew", "listone", "listtorn", "listkeysonly",
	"listnearlate", "listnearonce", "listtwofar", "listfarvotes", "listfarpages", "listfarintents", "listcachemoved",
	"listnosample", "listforgetnewer", "listnoholders")

func holds(r rule) bool { return Rules.Holds(int(r)) }
