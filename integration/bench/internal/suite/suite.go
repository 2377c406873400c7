// Package suite defines a subcommand of the benchmark program, and provides the
// setup that most suites share.
package suite

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// Suite is one subcommand of the benchmark program.
type Suite struct {
	// Name is the subcommand. Summary describes it in one line of the help.
	Name, Summary string
	// Setup defines the suite's flags, and returns the function to call once they
	// have been parsed.
	Setup func(flags *flag.FlagSet) RunFunc
	// RunChild is optional. A suite that starts the benchmark program again, as a
	// server or a plugin, recognizes those processes here. RunChild gets the
	// program's arguments, and returns false at once for any other process.
	RunChild func(args []string) (isChild bool, err error)
}

// RunFunc runs a suite and prints its progress and results to out.
type RunFunc func(ctx context.Context, out io.Writer) error

// ErrUsage marks an error in the command line.
var ErrUsage = errors.New("invalid arguments")

// Usagef returns an error that wraps ErrUsage.
func Usagef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrUsage, fmt.Sprintf(format, args...))
}

// Run parses args and runs the suite. For -h, it only prints the suite's help.
func (s Suite) Run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet(s.Name, flag.ContinueOnError)
	flags.SetOutput(io.Discard) // the caller prints the error
	run := s.Setup(flags)
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(out, "Usage: bench %s [flags]\n\n%s.\n\nFlags:\n", s.Name, s.Summary)
		flags.SetOutput(out)
		flags.PrintDefaults()
		return nil
	case err != nil:
		return Usagef("%v", err)
	case flags.NArg() > 0:
		return Usagef("unexpected argument %q", flags.Arg(0))
	}
	return run(ctx, out)
}

// BinaryFlag defines -bin, the chord-plugin binary to measure.
func BinaryFlag(flags *flag.FlagSet, path *string) {
	flags.StringVar(path, "bin", "bin/chord-plugin", "`path` of the chord-plugin binary")
}

// Choose parses a comma-separated selection from all. An empty list selects all.
func Choose(what, list string, all []string) ([]string, error) {
	if list == "" {
		return all, nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, Usagef("unknown %s %q; choose from %s", what, name, strings.Join(all, ", "))
		}
	}
	return names, nil
}

// IntsFlag defines a flag for a comma-separated list of positive integers. The
// current value of list is the default.
func IntsFlag(flags *flag.FlagSet, list *[]int, name, usage string) {
	flags.Var((*intsValue)(list), name, usage)
}

type intsValue []int

func (v *intsValue) String() string {
	var parts []string
	for _, n := range *v {
		parts = append(parts, strconv.Itoa(n))
	}
	return strings.Join(parts, ",")
}

func (v *intsValue) Set(list string) error {
	*v = nil
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return fmt.Errorf("%q is not a positive integer", text)
		}
		*v = append(*v, n)
	}
	return nil
}
