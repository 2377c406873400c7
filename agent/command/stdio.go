package command

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// maxPiped is the maximum size in bytes of a flag's file on standard input.
const maxPiped = 1 << 20

// readPipedFlag reads standard input into c.piped if a flag for a small file is "-". Any later use of standard
// input then fails, instead of finding it empty.
func (c *command) readPipedFlag() (err error) {
	names := slices.DeleteFunc(c.given("config", "token-file", "ca-file", "client-cert", "client-key", "cursor-file"), func(name string) bool {
		return c.flags.Lookup(name).Value.String() != standardStream
	})
	switch {
	case len(names) == 0:
		return nil
	case len(names) > 1 && !slices.Equal(names, []string{"client-cert", "client-key"}): // One PEM file can hold both.
		return usagef("-%s cannot share standard input; specify a file for all but one", strings.Join(names, " and -"))
	}
	if c.piped, err = c.readStdin("-" + names[0]); err == nil && !c.runsProgram {
		c.stdin = usedInput(names[0])
	}
	return err
}

// readStdin reads a small file from standard input. label names the file in errors.
func (s *streams) readStdin(label string) ([]byte, error) {
	if isTerminal(s.stdin) {
		return nil, usagef("%s: standard input is a terminal; pipe the file to it, or specify a path", label)
	}
	text, err := io.ReadAll(io.LimitReader(s.stdin, maxPiped+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", label, err)
	case len(text) > maxPiped:
		return nil, usagef("%s: standard input exceeds %d bytes", label, maxPiped)
	case len(text) == 0:
		return nil, usagef("%s: standard input is empty; in a container, run the command with -i", label)
	}
	return text, nil
}

// usedInput is standard input after the flag of this name has read it.
type usedInput string

func (flag usedInput) Read([]byte) (int, error) {
	return 0, usagef("-%s has already read standard input; specify a file for one of the two inputs", string(flag))
}

// checkBinaryOutput returns an error if standard output is a terminal.
func (s *streams) checkBinaryOutput() error {
	if isTerminal(s.stdout) {
		return usagef("refusing to write binary data to a terminal; redirect standard output, and in a container omit -t")
	}
	return nil
}
