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

// complete prints the completions of the line that the shell has put in the environment.
func (s *streams) complete(commands map[string]*command) {
	root := complete.Command{
		Sub:   complete.Commands{},
		Flags: complete.Flags{"-help": complete.PredictNothing, "-version": complete.PredictNothing},
	}
	for _, name := range topLevel(commands) {
		root.Sub[name] = commands[name].completion(commands)
	}
	completer := complete.New("chord-plugin", root)
	completer.Out = s.stdout
	completer.Complete()
}

// completion describes the command's subcommands, flags and arguments.
func (c *command) completion(commands map[string]*command) complete.Command {
	all := complete.Command{Sub: complete.Commands{}, Flags: complete.Flags{}}
	for _, word := range subcommands(commands, c.name) {
		all.Sub[word] = commands[c.name+" "+word].completion(commands)
	}
	c.flags.VisitAll(func(f *flag.Flag) {
		all.Flags["-"+f.Name] = complete.PredictAnything
		if b, ok := f.Value.(interface{ IsBoolFlag() bool }); ok && b.IsBoolFlag() {
			all.Flags["-"+f.Name] = complete.PredictNothing
		}
	})
	if c.maxArgs > 0 && !c.takesValue {
		all.Args = complete.PredictFiles("*")
	}
	return all
}
