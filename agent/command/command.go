package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/backend"
)

// command is one subcommand of the CLI.
type command struct {
	*streams
	// name is what the user types, such as "kv get". args describes the arguments in the usage line.
	name, args string
	// synopsis is the one-line summary, and text is the long help.
	synopsis, text string
	// minArgs and maxArgs bound the number of positional arguments.
	minArgs, maxArgs int
	// runsProgram is set if the arguments are a key, "--", and a command line that has its own flags.
	runsProgram bool
	// takesValue is set if the last argument is a value to store. Such a value may begin with a dash, and
	// never appears in an error message.
	takesValue bool
	// takesSettings is set if the command has a flag for each setting of an agent.
	takesSettings bool
	flags         *flag.FlagSet
	run           func(ctx context.Context, args []string) error
}

func newCommand(s *streams, name, args, synopsis string) *command {
	c := &command{streams: s, name: name, args: args, synopsis: synopsis, flags: flag.NewFlagSet(name, flag.ContinueOnError)}
	c.flags.SetOutput(io.Discard) // execute prints the errors
	return c
}

// usageError reports invalid usage, and makes the command exit with exitUsage. The message may quote user
// input, so anything that looks like a secret is redacted.
type usageError struct{ err error }

func (e *usageError) Error() string { return agent.Redact(e.err.Error()) }
func (e *usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error {
	return &usageError{fmt.Errorf(format, args...)}
}

// These errors make the command exit with exitNoKey.
var (
	errNoKey     = errors.New("key not found")
	errNoSession = errors.New("session not found")
	errNoFence   = errors.New("fence not found")
)

// exitCode is an error that only sets the exit code. Nothing is printed for it, because the failure has
// already been reported, for example by a child process.
type exitCode int

func (e exitCode) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// execute runs the command with its flags and arguments, and returns the exit code.
func (c *command) execute(args []string) int {
	args, err := c.parse(args)
	if err == nil {
		err = c.readPipedFlag()
	}
	if err == nil {
		err = c.run(c.ctx, args)
	}
	if err == nil {
		return exitDone
	}
	if passed, ok := errors.AsType[exitCode](err); ok {
		return int(passed)
	}
	fmt.Fprintf(c.stderr, "chord-plugin %s: %v\n", c.name, err)
	var usage *usageError
	switch {
	case errors.As(err, &usage):
		return exitUsage
	case errors.Is(err, errNoKey), errors.Is(err, errNoSession), errors.Is(err, errNoFence):
		return exitNoKey
	case errors.Is(err, backend.ErrTooOld):
		return exitTooOld
	}
	return exitFailed
}

// parse parses flags at any position and returns the positional arguments. Everything after "--" is
// positional.
func (c *command) parse(args []string) ([]string, error) {
	if c.takesValue {
		args = c.valuesLast(args)
	}
	var rest []string
	before := 0 // number of arguments before "--"
	for len(args) > 0 {
		if err := c.flags.Parse(args); err != nil {
			return nil, usagef("%s\nUsage: %s", c.explainFlag(err), c.usageLine())
		}
		left := c.flags.Args()
		if read := len(args) - len(left); len(left) == 0 || read > 0 && args[read-1] == "--" {
			before, rest = len(rest), append(rest, left...)
			break
		}
		if rest, args = append(rest, left[0]), left[1:]; c.runsProgram && len(rest) > 1 {
			return nil, c.missingSeparator()
		}
	}
	switch {
	case len(rest) < c.minArgs:
		return nil, usagef("missing argument: expected %s\nUsage: %s", c.args, c.usageLine())
	case len(rest) > c.maxArgs && c.takesValue:
		return nil, c.tooManyArgs(rest)
	case len(rest) > c.maxArgs:
		return nil, usagef("unexpected argument %q\nUsage: %s", rest[c.maxArgs], c.usageLine())
	case !c.runsProgram || before == 1:
		return rest, nil
	case rest[1] == "--": // a key that begins with a dash follows a "--" of its own
		return slices.Delete(rest, 1, 2), nil
	}
	return nil, c.missingSeparator()
}

// valuesLast moves the flags of a takesValue command to the front. An argument after the key that begins
// with a dash but is not a known flag is treated as the value.
func (c *command) valuesLast(args []string) []string {
	var flags, rest []string
	for i := 0; i < len(args); i++ {
		name, _, assigned := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(args[i], "-"), "-"), "=")
		f := c.flags.Lookup(name)
		switch {
		case args[i] == "--":
			return slices.Concat(flags, []string{"--"}, rest, args[i+1:])
		case len(args[i]) < 2 || args[i][0] != '-' || f == nil && len(rest) > 0:
			rest = append(rest, args[i])
		default:
			flags = append(flags, args[i])
			boolean, ok := flagValue(f).(interface{ IsBoolFlag() bool })
			if takes := f != nil && !assigned && !(ok && boolean.IsBoolFlag()); takes && i+1 < len(args) {
				i++
				flags = append(flags, args[i])
			}
		}
	}
	return slices.Concat(flags, []string{"--"}, rest)
}

func flagValue(f *flag.Flag) flag.Value {
	if f == nil {
		return nil
	}
	return f.Value
}

// tooManyArgs returns the error for surplus arguments, without quoting the value among them.
func (c *command) tooManyArgs(rest []string) error {
	for _, arg := range rest {
		if name := flagName(arg); name != "" {
			return usagef("%s\nUsage: %s", c.unknownFlag(name), c.usageLine())
		}
	}
	return usagef("expected %d arguments, got %d; quote a value that contains spaces\nUsage: %s", c.maxArgs, len(rest), c.usageLine())
}

// missingSeparator returns the error for a command line without "--", whose flags could be mistaken for
// ours.
func (c *command) missingSeparator() error {
	return usagef("put -- between KEY and the command\nUsage: %s", c.usageLine())
}

// given returns the subset of names whose flags were set, preserving their order.
func (c *command) given(names ...string) []string {
	set := map[string]bool{}
	c.flags.Visit(func(f *flag.Flag) { set[f.Name] = true })
	return slices.DeleteFunc(names, func(name string) bool { return !set[name] })
}

// explainFlag rewrites a flag parsing error. For an unknown flag, it suggests the closest one.
func (c *command) explainFlag(err error) string {
	text := err.Error()
	if unknown, ok := strings.CutPrefix(text, "flag provided but not defined: "); ok && flagName(unknown) != "" {
		return c.unknownFlag(flagName(unknown))
	} else if ok || strings.HasPrefix(text, "bad flag syntax: ") {
		return "an argument begins with a dash but is not a flag; put it after --"
	}
	// A long flag value may be a misplaced secret, so leave it out.
	if quoted, why, ok := strings.CutLast(text, " for flag -"); ok && len(quoted) > maxQuotedLen {
		return "invalid value for flag -" + why
	} else if ok {
		name, _, _ := strings.Cut(why, ":")
		if getter, ok := flagValue(c.flags.Lookup(name)).(flag.Getter); ok {
			if _, ok := getter.Get().(time.Duration); ok {
				return text + "; a duration needs a unit, such as 10s"
			}
		}
	}
	return text
}

// maxQuotedLen is the length above which an error omits an invalid flag value.
const maxQuotedLen = 60

// flagPattern matches arguments that look like flags. Any other argument that begins with a dash may be a
// secret, such as a PEM private key.
var flagPattern = regexp.MustCompile(`^--?([a-z][a-z0-9_-]{0,30})(=|$)`)

// flagName returns the flag name in arg, or "" if arg does not look like a flag.
func flagName(arg string) string {
	if m := flagPattern.FindStringSubmatch(arg); m != nil {
		return m[1]
	}
	return ""
}

// unknownFlag returns the message for an unknown flag, with a suggestion.
func (c *command) unknownFlag(unknown string) string {
	var names []string
	c.flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if len(names) == 0 {
		return fmt.Sprintf("unknown flag -%s", unknown)
	}
	if advice := agent.Equivalent(unknown); advice != "" && c.takesSettings {
		return fmt.Sprintf("unknown flag -%s; %s", unknown, strings.ReplaceAll(advice, "_", "-"))
	}
	return fmt.Sprintf("unknown flag -%s; did you mean -%s?", unknown, agent.Nearest(unknown, names))
}

func (c *command) usageLine() string {
	line := "chord-plugin " + c.name
	flags := false
	c.flags.VisitAll(func(*flag.Flag) { flags = true })
	if flags {
		line += " [flags]"
	}
	if c.args != "" {
		line += " " + c.args
	}
	return line
}
