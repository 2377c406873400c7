package main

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

	"github.com/chord-plugin/chord-plugin/internal/agent"
)

// command is one command of the command line.
type command struct {
	*streams
	// name is what is typed, "kv get"; args are its arguments, for people.
	name, args string
	// synopsis is one line, text what else is to know.
	synopsis, text string
	// least and most bound the number of arguments.
	least, most int
	// launches says that the arguments are one, "--", and a command line with flags
	// of its own.
	launches bool
	// stores says that the last argument is a value: it may begin with a dash, and no
	// error shows it.
	stores bool
	flags  *flag.FlagSet
	run    func(ctx context.Context, args []string) error
}

func newCommand(s *streams, name, args, synopsis string) *command {
	c := &command{streams: s, name: name, args: args, synopsis: synopsis, flags: flag.NewFlagSet(name, flag.ContinueOnError)}
	c.flags.SetOutput(io.Discard) // errors are printed by Run
	return c
}

// usageError is an error of who typed the command, which ends with exitUsage. It may quote
// their input, so it hides what looks like a secret.
type usageError struct{ err error }

func (e *usageError) Error() string { return agent.Redact(e.err.Error()) }
func (e *usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error {
	return &usageError{fmt.Errorf(format, args...)}
}

// errNoKey, errNoSession and errNoFence end with exitNoKey.
var (
	errNoKey     = errors.New("there is no such key")
	errNoSession = errors.New("there is no such session")
	errNoFence   = errors.New("the lock has no fence")
)

// exitCode is the end of a command that passes on the code of another program,
// which has said itself what there is to say.
type exitCode int

func (e exitCode) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// Run implements cli.Command.
func (c *command) Run(args []string) int {
	args, err := c.parse(args)
	if err == nil {
		err = c.run(c.ctx, args)
	}
	if err == nil {
		return exitDone
	}
	var passed exitCode
	if errors.As(err, &passed) {
		return int(passed)
	}
	fmt.Fprintf(c.stderr, "chord-plugin %s: %v\n", c.name, err)
	var usage *usageError
	switch {
	case errors.As(err, &usage):
		return exitUsage
	case errors.Is(err, errNoKey), errors.Is(err, errNoSession), errors.Is(err, errNoFence):
		return exitNoKey
	}
	return exitFailed
}

// parse reads flags wherever they stand and returns the other arguments.
// Everything behind "--" is an argument.
func (c *command) parse(args []string) ([]string, error) {
	if c.stores {
		args = c.valuesLast(args)
	}
	var rest []string
	before := 0 // so many arguments stand before "--"
	for len(args) > 0 {
		if err := c.flags.Parse(args); err != nil {
			return nil, usagef("%s\nUsage: %s", c.explainFlag(err), c.line())
		}
		left := c.flags.Args()
		if read := len(args) - len(left); len(left) == 0 || read > 0 && args[read-1] == "--" {
			before, rest = len(rest), append(rest, left...)
			break
		}
		if rest, args = append(rest, left[0]), left[1:]; c.launches && len(rest) > 1 {
			return nil, c.undashed()
		}
	}
	switch {
	case len(rest) < c.least:
		return nil, usagef("it needs %s\nUsage: %s", c.args, c.line())
	case len(rest) > c.most && c.stores:
		return nil, c.tooMany(rest)
	case len(rest) > c.most:
		return nil, usagef("%q is one argument too many\nUsage: %s", rest[c.most], c.line())
	case !c.launches || before == 1:
		return rest, nil
	case rest[1] == "--": // the first one is behind another, since it begins with a dash
		return slices.Delete(rest, 1, 2), nil
	}
	return nil, c.undashed()
}

// valuesLast moves the flags of a command that stores a value to the front. What stands
// behind the key, begins with a dash and is no flag is the value.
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
			boolean, ok := value(f).(interface{ IsBoolFlag() bool })
			if takes := f != nil && !assigned && !(ok && boolean.IsBoolFlag()); takes && i+1 < len(args) {
				i++
				flags = append(flags, args[i])
			}
		}
	}
	return slices.Concat(flags, []string{"--"}, rest)
}

func value(f *flag.Flag) flag.Value {
	if f == nil {
		return nil
	}
	return f.Value
}

// tooMany is the error of too many arguments, of which one is a value.
func (c *command) tooMany(rest []string) error {
	for _, arg := range rest {
		if name := flagName(arg); name != "" {
			return usagef("%s\nUsage: %s", c.noFlag(name), c.line())
		}
	}
	return usagef("it takes %d arguments, and there are %d; quote a value that has blanks in it\nUsage: %s", c.most, len(rest), c.line())
}

// undashed is the error of a command line that could be taken for our own flags.
func (c *command) undashed() error {
	return usagef("the command stands behind --, and -- behind KEY\nUsage: %s", c.line())
}

// given returns which of the flags with these names were given, in their order.
func (c *command) given(names ...string) []string {
	set := map[string]bool{}
	c.flags.Visit(func(f *flag.Flag) { set[f.Name] = true })
	return slices.DeleteFunc(names, func(name string) bool { return !set[name] })
}

// explainFlag adds the nearest flag to the error about an unknown one.
func (c *command) explainFlag(err error) string {
	text := err.Error()
	if unknown, ok := strings.CutPrefix(text, "flag provided but not defined: "); ok && flagName(unknown) != "" {
		return c.noFlag(flagName(unknown))
	} else if ok || strings.HasPrefix(text, "bad flag syntax: ") {
		return "an argument begins with a dash and is no flag; what is meant so goes behind --"
	}
	// The value of a flag may be a secret that was put in the wrong place.
	if quoted, why, ok := cutLast(text, " for flag -"); ok && len(quoted) > maxShown {
		return "invalid value for flag -" + why
	} else if ok {
		name, _, _ := strings.Cut(why, ":")
		if getter, ok := value(c.flags.Lookup(name)).(flag.Getter); ok {
			if _, ok := getter.Get().(time.Duration); ok {
				return text + "; write a duration with its unit, such as 10s"
			}
		}
	}
	return text
}

// maxShown is the length up to which an error shows a wrong value.
const maxShown = 60

func cutLast(s, sep string) (before, after string, ok bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return s, "", false
}

// plausible is what flags look like. Anything else that begins with a dash may be a
// secret, such as a private key.
var plausible = regexp.MustCompile(`^--?([a-z][a-z0-9_-]{0,30})(=|$)`)

// flagName returns the name of the flag that an argument looks like, or "".
func flagName(arg string) string {
	if m := plausible.FindStringSubmatch(arg); m != nil {
		return m[1]
	}
	return ""
}

// noFlag says that there is no such flag, and which one there is.
func (c *command) noFlag(unknown string) string {
	var names []string
	c.flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if len(names) == 0 {
		return fmt.Sprintf("there is no flag -%s", unknown)
	}
	return fmt.Sprintf("there is no flag -%s; did you mean -%s?", unknown, agent.Nearest(unknown, names))
}

func (c *command) line() string {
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

// Synopsis implements cli.Command.
func (c *command) Synopsis() string { return c.synopsis }

// Help implements cli.Command.
func (c *command) Help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s\n\n%s.\n", c.line(), strings.ToUpper(c.synopsis[:1])+c.synopsis[1:])
	if c.text != "" {
		fmt.Fprintf(&b, "\n%s\n", strings.TrimSpace(c.text))
	}
	first := true
	c.flags.VisitAll(func(f *flag.Flag) {
		if first {
			b.WriteString("\nFlags, which may stand before or after the arguments:\n")
			first = false
		}
		kind, usage := flag.UnquoteUsage(f)
		fmt.Fprintf(&b, "\n  %s\n", strings.TrimSpace("-"+f.Name+" "+kind))
		for line := range strings.Lines(strings.TrimPrefix(usage, kind+": ")) {
			fmt.Fprintf(&b, "        %s\n", strings.TrimSpace(line))
		}
	})
	return strings.TrimRight(b.String(), "\n")
}
