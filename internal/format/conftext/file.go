package conftext

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/json"
)

// MaxFile is the maximum size of a configuration file in bytes.
const MaxFile = 1 << 20

// ParseFile parses HCL text of key = value lines, or its JSON equivalent. Errors refer to the file by name.
func ParseFile(name string, text []byte) (hcl.Attributes, error) {
	if err := checkCost(name, text); err != nil {
		return nil, err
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
		return nil, syntaxError(diags, cmp.Or(lineHint(text, diags[0]), hint))
	}
	if body, ok := file.Body.(*hclsyntax.Body); ok && len(body.Blocks) > 0 {
		block := body.Blocks[0]
		return nil, fmt.Errorf("%s:%d: blocks are not supported; %s", name, block.TypeRange.Start.Line,
			cmp.Or(Equivalent(block.Type), `write each setting at the top level, as key = "value"`))
	}
	attributes, diags := file.Body.JustAttributes()
	if diags.HasErrors() {
		return nil, syntaxError(diags, hint)
	}
	return attributes, nil
}

// Values returns the values of an attribute. Null and an empty list have no values, and count as
// unset.
func Values(a *hcl.Attribute) ([]string, error) {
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

// quotedText matches text that a diagnostic quotes from the file.
var quotedText = regexp.MustCompile(` ?"(\\.|[^"\\])*"`)

// syntaxError returns the position and summary of the first error in a configuration file. It omits the
// details of HCL's diagnostic, which repeat text from the file that may be a secret.
func syntaxError(diags hcl.Diagnostics, hint string) error {
	for _, d := range diags {
		if d.Severity != hcl.DiagError {
			continue
		}
		what := quotedText.ReplaceAllString(d.Summary, "")
		if at := d.Subject; at != nil {
			what = fmt.Sprintf("%s:%d, column %d: %s", at.Filename, at.Start.Line, at.Start.Column, what)
		}
		return errors.New(what + "; " + hint)
	}
	return nil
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
