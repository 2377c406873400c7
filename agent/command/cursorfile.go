package command

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// cursorPattern matches the form that backend.Cursor documents.
var cursorPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]*$`)

// A cursorFile is the path of a file that holds a cursor on one line.
type cursorFile string

// read returns the cursor, or "" if the file is missing or empty. It ignores white space around the cursor,
// and the quotes that jq prints without -r.
func (path cursorFile) read() (backend.Cursor, error) {
	switch info, err := os.Stat(string(path)); {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	case !info.Mode().IsRegular():
		return "", fmt.Errorf("%s is not a regular file, so the cursor could not be saved in it", path)
	}
	f, err := os.Open(string(path))
	if err != nil {
		return "", err
	}
	defer f.Close() // read-only
	return parseCursor(f, string(path))
}

// parseCursor reads the content of a cursor file. path names it in errors.
func parseCursor(in io.Reader, path string) (backend.Cursor, error) {
	text, err := textfile.Read(in, 2*backend.MaxCursorSize)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	line := strings.TrimSpace(string(text))
	cursor := strings.Trim(line, `"'`)
	if line != "" && !cursorPattern.MatchString(cursor) {
		return "", fmt.Errorf("%s must contain only a cursor, as a single word; to start now, specify a file that does not exist", path)
	}
	return backend.Cursor(cursor), nil
}

// write replaces the file atomically.
func (path cursorFile) write(cursor backend.Cursor) error {
	return atomicfile.Save(string(path), true, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, cursor)
		return err
	}, func(string) error { return nil })
}
