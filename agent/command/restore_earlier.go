package command

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// A restore deletes the ring's keys before it writes the snapshot's, and no estimate can promise that those fit. So the
// command saves the ring first, and keeps that file until it knows that nobody needs it.

const unsavedWarning = `warning: the ring's current keys could not be saved: %v
If the restore fails, they are lost. Run the command in a directory with room for them, or
save them elsewhere with chord-plugin snapshot save, and add -no-save.
`

// earlierKeys is the file with the keys that a restore replaces. Its path is empty if there is none.
type earlierKeys struct{ path string }

// saveEarlierKeys saves the ring if it serves keys. If that fails, it warns, and needs a confirmation.
func (r *restoreCommand) saveEarlierKeys(ctx context.Context) (earlierKeys, error) {
	if r.noSave {
		return earlierKeys{}, nil
	}
	path, err := r.trySaveEarlierKeys(ctx)
	switch {
	case ctx.Err() != nil:
		return earlierKeys{}, errors.Join(fmt.Errorf("nothing was changed: %w", ctx.Err()), earlierKeys{path}.discard())
	case backup.IsClosed(err): // An earlier restore has given up the keys.
		return earlierKeys{}, nil
	case err == nil:
		fmt.Fprintf(r.stderr, "the current keys are saved in %s, in case the restore fails\n", path)
		return earlierKeys{path}, nil
	case r.standby: // Its keys are needed even if the restore succeeds.
		return earlierKeys{}, fmt.Errorf("nothing was changed, because the ring's current keys could not be saved: %w\n"+
			"They may include writes that the other ring lacks. Save them with chord-plugin snapshot save, and add -no-save", err)
	}
	fmt.Fprintf(r.stderr, unsavedWarning, err)
	return earlierKeys{}, r.requireConfirmation(ctx, r.yes)
}

func (r *restoreCommand) trySaveEarlierKeys(ctx context.Context) (path string, _ error) {
	recipients, err := r.chooseRecipients(nil, false)
	if err != nil {
		return "", err
	}
	if own := r.input.identities.Recipients(); len(own) > 0 {
		recipients = own
	}
	// The name must not look like that of a scheduled snapshot, which -at would use.
	name := fmt.Sprintf("before-restore-%d-%.4s.snap", time.Now().Unix(), strings.ToLower(rand.Text()))
	if len(recipients) > 0 {
		name += ".age"
	}
	dir := backup.NewDirectory(absolute("."))
	r.leaveRoom(ctx, dir)
	err = r.takeSnapshot(ctx, func(ctx context.Context, from io.Reader) error {
		_, err := backup.Put(ctx, dir, name, true, from, recipients)
		return err
	})
	if err != nil {
		return "", err
	}
	return dir.Path(name), nil
}

// onFailure returns the error of a failed restore, with the way back unless the agent has refused to begin.
func (e earlierKeys) onFailure(ctx context.Context, agent *httpapi.Client, failure error) error {
	if e.path == "" {
		return failure
	}
	if wasRefused(failure) {
		status, err := agent.Status(ctx)
		if err == nil && !status.Halted { // A restore that has deleted anything leaves the ring halted.
			return errors.Join(failure, e.discard())
		}
	}
	return fmt.Errorf("%w\nThe earlier keys are in %s. To go back to them, restore that file with -replace", failure, e.path)
}

// wasRefused reports whether a restore has failed for a reason that keeps the agent from ever finishing it.
func wasRefused(err error) bool {
	code := backend.CodeOf(err)
	return code == backend.Invalid || code == backend.TooLarge || code == backend.Unauthorized
}

func (e earlierKeys) discard() error {
	if e.path == "" {
		return nil
	}
	return os.Remove(e.path)
}
