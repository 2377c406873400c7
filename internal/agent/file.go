package agent

import (
	"bytes"
	"cmp"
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
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/json"

	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// maxFile is the maximum size of a configuration file in bytes.
const maxFile = 1 << 20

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
	var file *hcl.File
	var diags hcl.Diagnostics
	hint := `write each setting once, on a line of its own, as key = "value"`
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		file, diags = json.Parse(text, name)
		hint = `write each setting once, as "key": "value", with commas between them`
	} else {
		file, diags = hclsyntax.ParseConfig(text, name, hcl.InitialPos)
	}
	if diags.HasErrors() {
		return l, syntaxError(diags, cmp.Or(lineHint(text, diags[0]), hint))
	}
	if body, ok := file.Body.(*hclsyntax.Body); ok && len(body.Blocks) > 0 {
		block := body.Blocks[0]
		return l, fmt.Errorf("%s:%d: blocks are not supported; %s", name, block.TypeRange.Start.Line,
			cmp.Or(Equivalent(block.Type), `write each setting at the top level, as key = "value"`))
	}
	if attributes, diags = file.Body.JustAttributes(); diags.HasErrors() {
		return l, syntaxError(diags, hint)
	}
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		if key == "config" {
			return l, fmt.Errorf("%s: a configuration file cannot include another; remove it", l.Label(key))
		}
		list, err := attributeValues(attributes[key])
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

// lineHint returns advice if the line of a syntax error shows a common mistake, or "".
func lineHint(text []byte, d *hcl.Diagnostic) string {
	if d.Subject == nil {
		return ""
	}
	at := min(d.Subject.Start.Byte, len(text))
	line, _, _ := strings.Cut(string(text[bytes.LastIndexByte(text[:at], '\n')+1:]), "\n")
	switch {
	case strings.HasPrefix(line, "```"):
		return "remove the Markdown fence around the settings"
	case strings.HasPrefix(line, "{") && !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")):
		return "a JSON file must begin with its opening brace, and cannot have comments"
	case strings.ContainsAny(line, "“”‘’") || strings.Contains(line, "'") && !strings.Contains(line, `"`):
		return `strings need straight double quotes (")`
	case strings.Contains(line, "{{") && strings.Count(line, `"`) > 2:
		return `write a quote inside a string as \", or use backquotes in the template`
	case strings.Contains(line, `\`):
		return `write a backslash as \\, and a quote inside a string as \"`
	}
	return ""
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

// attributeValues returns the values of an attribute. Null and an empty list have no values, and count as
// unset.
func attributeValues(a *hcl.Attribute) ([]string, error) {
	var list []string
	if !gohcl.DecodeExpression(a.Expr, nil, &list).HasErrors() {
		return list, nil
	}
	var word string
	if gohcl.DecodeExpression(a.Expr, nil, &word).HasErrors() { // the diagnostic may quote a secret
		return nil, errors.New("expected a quoted string, a number, true, false, or a list of those, without variables or functions")
	}
	return []string{word}, nil
}

// readBounded reads a configuration file of at most maxFile bytes.
func readBounded(name string, piped []byte) ([]byte, error) {
	if piped != nil {
		return decodeText(name, piped)
	}
	raw, err := readRaw(name)
	if err != nil {
		return nil, err
	}
	return decodeText(name, raw)
}

// readRaw reads a configuration or PEM file of at most maxFile bytes, as it is stored.
func readRaw(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, explainOpen(err, name)
	}
	defer f.Close() // read-only
	raw, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if len(raw) > maxFile {
		return nil, fmt.Errorf("%s exceeds %d bytes", name, maxFile)
	}
	return raw, err
}

// decodeText normalizes the content of a text file.
func decodeText(name string, raw []byte) ([]byte, error) {
	text, err := textfile.Read(bytes.NewReader(raw), len(raw))
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	return text, nil
}
