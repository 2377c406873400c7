package command

import (
	"flag"

	"github.com/posener/complete"
)

// completing reports whether a shell invoked the program for tab completion. To enable it in bash:
//
//	complete -C chord-plugin chord-plugin
func (s *streams) completing() bool {
	for _, v := range s.environ {
		if len(v) > len("COMP_LINE=") && v[:len("COMP_LINE=")] == "COMP_LINE=" {
			return true
		}
	}
	return false
}

// AutocompleteArgs implements cli.CommandAutocomplete.
func (c *command) AutocompleteArgs() complete.Predictor {
	if c.maxArgs == 0 || c.takesValue {
		return complete.PredictNothing
	}
	return complete.PredictFiles("*")
}

// AutocompleteFlags implements cli.CommandAutocomplete.
func (c *command) AutocompleteFlags() complete.Flags {
	all := complete.Flags{}
	c.flags.VisitAll(func(f *flag.Flag) {
		all["-"+f.Name] = complete.PredictAnything
		if b, ok := f.Value.(interface{ IsBoolFlag() bool }); ok && b.IsBoolFlag() {
			all["-"+f.Name] = complete.PredictNothing
		}
	})
	return all
}
