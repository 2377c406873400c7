package restore

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// ErrSuperseded is wrapped by the error of a restore that lost the ring to another one.
var ErrSuperseded = errors.New("another restore has taken over the ring, so this one has stopped and changes nothing more; see chord-plugin status")

func overtaken() error { return backend.Errorf(backend.Conflict, "", "%w", ErrSuperseded) }

// halted adds a note to the error of a restore that the ring remains stopped.
func halted(err error) error {
	return annotate(err, "", "; "+phrase.RingClosed+" until a restore succeeds, so run it again")
}

// admitDeletion corrects the error of a single step, which may claim that nothing was changed, for a restore that has
// begun to delete keys.
func admitDeletion(err error) error {
	var e *backend.Error
	if !errors.As(err, &e) {
		return err
	}
	corrected := *e
	corrected.Message = strings.ReplaceAll(e.Message, phrase.NothingChanged, "the earlier keys may already be deleted")
	return &corrected
}

// annotate wraps an error in a prefix and a suffix. Callers see only the message of a backend.Error, so for
// that type the text is added to the message.
func annotate(err error, before, after string) error {
	var e *backend.Error
	if !errors.As(err, &e) {
		return fmt.Errorf("%s%w%s", before, err, after)
	}
	annotated := *e
	annotated.Message = before + e.Message + after
	return &annotated
}
