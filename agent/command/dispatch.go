package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

func isHelpFlag(arg string) bool    { return arg == "-h" || arg == "-help" || arg == "--help" }
func isVersionFlag(arg string) bool { return arg == "-v" || arg == "-version" || arg == "--version" }

// run executes a command line and returns the exit code.
func (s *streams) run(args []string) int {
	s.escapeOutput()
	commands := s.commands()
	switch {
	case s.completing():
		s.complete(commands)
		return exitDone
	case len(args) == 0:
		fmt.Fprintln(s.stderr, s.help())
		return exitUsage
	}
	args, wantsHelp := cutHelp(args)
	switch {
	case len(args) == 0:
		fmt.Fprintln(s.stdout, s.help())
		return exitDone
	case isVersionFlag(args[0]):
		fmt.Fprintln(s.stdout, versionText())
		return exitDone
	}
	c, rest := findCommand(commands, args)
	switch {
	case c == nil:
		fmt.Fprintf(s.stderr, "chord-plugin: %s\n", agent.Redact(unknownCommand(commands, args[0])))
		return exitUsage
	case wantsHelp:
		fmt.Fprintln(s.stdout, c.description()+c.listSubcommands(commands))
		return exitDone
	}
	code := c.execute(rest)
	if s.log != nil {
		s.log.Flush()
	}
	return code
}

// cutHelp reports whether a command line asks for help: as in "help kv", as in "kv help", or with a flag anywhere
// before "--". It returns the arguments from the command on.
func cutHelp(args []string) (_ []string, wantsHelp bool) {
	if len(args) == 2 && args[1] == "help" && slices.Contains(commandGroups, args[0]) {
		return args[:1], true
	}
	for len(args) > 0 && (args[0] == "help" || isHelpFlag(args[0])) {
		args, wantsHelp = args[1:], true
	}
	own := args
	if end := slices.Index(args, "--"); end >= 0 {
		own = args[:end]
	}
	return args, wantsHelp || slices.ContainsFunc(own, isHelpFlag)
}

// findCommand returns the command that the first one or two arguments name, or nil, and the remaining arguments.
func findCommand(commands map[string]*command, args []string) (*command, []string) {
	if len(args) > 1 {
		if c := commands[args[0]+" "+args[1]]; c != nil {
			return c, args[2:]
		}
	}
	return commands[args[0]], args[1:]
}

// unknownCommand returns the message for a first argument that is not a command.
func unknownCommand(commands map[string]*command, first string) string {
	if strings.HasPrefix(first, "-") {
		first, _, _ = strings.Cut(first, "=") // the value may be a secret
		return fmt.Sprintf("the flag %s must come after the command, as in: chord-plugin status %s", first, first)
	}
	return noCommand(commands, "", first)
}

// subcommands returns the last words of a group's commands, in order.
func subcommands(commands map[string]*command, group string) (words []string) {
	for name := range commands {
		if word, ok := strings.CutPrefix(name, group+" "); ok {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return words
}
