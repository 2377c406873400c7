package command

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"syscall"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// secretFileFlag adds the flag of the commands that create a token.
func (c *command) secretFileFlag() *string {
	var name string
	c.flags.Func("secret-file", "Write the secret to this new `FILE` instead of printing it. Only you can read the file, and -token-file accepts it. With -, print only the secret on standard output", func(v string) error {
		if name = v; v == "" {
			return errors.New("expected the name of a file; omit the flag to print the secret")
		}
		return nil
	})
	return &name
}

// issueToken creates a token and prints it. If secretFile is not empty, the secret goes into that file
// instead. The file is created first, because a secret cannot be retrieved later.
func (a *clientFlags) issueToken(ctx context.Context, secretFile string, create func(context.Context, *httpapi.Client) (*httpapi.Token, error)) error {
	if secretFile == standardStream && a.json {
		return usagef("-json cannot be used with -secret-file -, because both write to standard output")
	}
	return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		if secretFile == "" || secretFile == standardStream {
			t, err := create(ctx, agent)
			if err != nil {
				return err
			}
			if secretFile == standardStream {
				return a.printSecret(t)
			}
			return a.printToken(t)
		}
		f, err := os.OpenFile(secretFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			// When a command is repeated, the file holds the secret from its first run.
			return fmt.Errorf("%s already exists, so no token was created; it may hold the only copy of an earlier token's secret, so specify another file with -secret-file", secretFile)
		}
		if err != nil {
			return fmt.Errorf("cannot create the file for the secret, so no token was created: %w", err)
		}
		t, err := create(ctx, agent)
		if err != nil {
			_, _ = f.Close(), os.Remove(secretFile) // The file is empty.
			return err
		}
		_, err = fmt.Fprintln(f, t.SecretID)
		if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
			_ = os.Remove(secretFile) // It may hold only a part of the secret.
			return errors.Join(fmt.Errorf("the token was created, but its secret could not be saved, so it is printed instead: %w", err), a.printToken(t))
		}
		t.SecretID = ""
		if err := a.printToken(t); err != nil {
			return err
		}
		_, err = fmt.Fprintf(a.stderr, "the secret is in %s; present it with -token-file or CHORD_TOKEN_FILE\n", secretFile)
		return err
	})
}

// printSecret prints a token's secret on standard output, and its other fields on standard error.
func (a *clientFlags) printSecret(t *httpapi.Token) error {
	signal.Ignore(syscall.SIGPIPE) // a closed pipe must not end the process that has the only copy
	rest := &clientFlags{streams: &streams{stdout: a.stderr, stderr: a.stderr}}
	if _, err := fmt.Fprintln(a.stdout, t.SecretID); err != nil {
		return errors.Join(fmt.Errorf("the token was created, but its secret could not be saved, so it is printed instead: %w", err), rest.printToken(t))
	}
	t.SecretID = ""
	return rest.printToken(t)
}
