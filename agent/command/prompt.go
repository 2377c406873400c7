package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// maxAnswer is the maximum length of the answer to a prompt, in bytes.
const maxAnswer = 1 << 10

// askYes returns an error unless the user types yes.
func (s *streams) askYes(ctx context.Context) error {
	if _, err := io.WriteString(s.stderr, "Type yes to continue: "); err != nil {
		return err
	}
	answer, err := s.readLine(ctx)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if answer != "yes" {
		return fmt.Errorf("the answer was %q, not \"yes\"; nothing was changed", answer)
	}
	return nil
}

// readLine reads a line from standard input. If ctx is canceled first, the reading goroutine stays blocked
// until the process exits.
func (s *streams) readLine(ctx context.Context) (string, error) {
	type answer struct {
		line string
		err  error
	}
	typed := make(chan answer, 1)
	go func() {
		line, err := bufio.NewReader(io.LimitReader(s.stdin, maxAnswer)).ReadString('\n')
		if err == io.EOF && line != "" {
			err = nil
		}
		typed <- answer{strings.TrimSpace(line), err}
	}()
	select {
	case a := <-typed:
		if a.err != nil {
			return "", fmt.Errorf("read the answer: %w", a.err)
		}
		return a.line, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// requireConfirmation asks whether to go on after a warning, unless yes is set. It fails if nobody could answer.
func (s *streams) requireConfirmation(ctx context.Context, yes bool) error {
	switch {
	case yes:
		return nil
	case !isTerminal(s.stdin) || !isTerminal(s.stderr): // A script that captures standard error would not show the question.
		return errors.New("nothing was changed; add -yes to continue anyway")
	}
	return s.askYes(ctx)
}
