package agent

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// readFile reads settings from an HCL file of key = value lines, or from its JSON equivalent. If piped is not
// nil, it takes the place of the file.
func readFile(name string, piped []byte) (Layer, error) {
	if piped != nil {
		name = "standard input"
	}
	var attributes hcl.Attributes
	l := Layer{Values: map[string]string{}, Label: func(key string) string {
		return fmt.Sprintf("%s:%d: %s", name, attributes[key].Range.Start.Line, key)
	}}
	text, err := readBounded(name, piped)
	if err != nil {
		return l, err
	}
	if attributes, err = conftext.ParseFile(name, text); err != nil {
		return l, err
	}
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		if key == "config" {
			return l, fmt.Errorf("%s: a configuration file cannot include another; remove it", l.Label(key))
		}
		list, err := conftext.Values(attributes[key])
		switch {
		case (err != nil || len(list) > 0) && !slices.Contains(keys(), key):
			l.Values[key] = "" // Load reports the key, whatever the type of its value
		case err != nil:
			return l, fmt.Errorf("%s: %w", l.Label(key), err)
		case len(list) > 1 && !slices.ContainsFunc(Settings, func(s *Setting) bool { return s.Key == key && s.List }):
			return l, fmt.Errorf("%s: expected a single value, got a list of %d", l.Label(key), len(list))
		case len(list) > 0:
			l.Values[key] = strings.Join(list, ",")
		}
	}
	return l, nil
}

// explainOpen adds to an error about the file at path what differs between a user's shell and a service.
func explainOpen(err error, path string) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w (the process runs with user ID %d)", err, os.Geteuid())
	}
	if dir, dirErr := os.Getwd(); dirErr == nil && errors.Is(err, fs.ErrNotExist) && !filepath.IsAbs(path) {
		return fmt.Errorf("%w (the path is relative to the working directory, %s)", err, dir)
	}
	return err
}

// readBounded reads a configuration file of at most conftext.MaxFile bytes.
func readBounded(name string, piped []byte) (_ []byte, err error) {
	raw := piped
	if raw == nil {
		raw, err = readRaw(name)
		if err != nil {
			return nil, err
		}
	}
	text, err := textfile.Read(bytes.NewReader(raw), conftext.MaxFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	return text, nil
}

// readRaw reads a configuration or PEM file of at most conftext.MaxFile bytes, as it is stored.
func readRaw(name string) ([]byte, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w; let that user read the file and enter its directory", explainOpen(err, name))
	}
	if err != nil {
		return nil, explainOpen(err, name)
	}
	defer f.Close() // read-only
	raw, err := io.ReadAll(io.LimitReader(f, conftext.MaxFile+1))
	if len(raw) > conftext.MaxFile {
		return nil, fmt.Errorf("%s exceeds %d bytes", name, conftext.MaxFile)
	}
	return raw, err
}
