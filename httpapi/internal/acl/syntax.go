package acl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/hcl/scanner"
	"github.com/hashicorp/hcl/hcl/token"
	jsonparser "github.com/hashicorp/hcl/json/parser"
	jsonscanner "github.com/hashicorp/hcl/json/scanner"
	jsontoken "github.com/hashicorp/hcl/json/token"

	"github.com/chord-plugin/chord-plugin/internal/format/strictjson"
)

// maxDepth is how deeply rules may nest. The deepest valid ones have five levels.
const maxDepth = 8

// plainSlashes removes the only JSON escape that the HCL library does not support.
var plainSlashes = strings.NewReplacer(`\\`, `\\`, `\/`, `/`)

func isJSON(text string) bool { return strings.HasPrefix(strings.TrimSpace(text), "{") }

// syntaxTree parses HCL 1 or JSON. The library's parsers recurse without a bound and skip some
// malformed text without an error, so the tokens are checked first.
func syntaxTree(text string) (items *ast.ObjectList, err error) {
	defer func() {
		if why := recover(); why != nil { // The scanners panic on some malformed text.
			items, err = nil, fmt.Errorf("the text is neither HCL nor JSON: %v", why)
		}
	}()
	src := []byte(strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n"))
	check, parse := checkHCL, parser.Parse
	if isJSON(string(src)) {
		check, parse = checkJSON, jsonparser.Parse
		src = []byte(plainSlashes.Replace(string(src)))
	}
	if err := check(src); err != nil {
		return nil, err
	}
	file, err := parse(src)
	if at, ok := errors.AsType[*parser.PosError](err); ok {
		return nil, line(at.Pos.Line).errorf("%s", excerpt(at.Err.Error()))
	}
	if err != nil {
		return nil, errors.New(excerpt(err.Error()))
	}
	return file.Node.(*ast.ObjectList), nil
}

func tooDeep(at line) error { return at.errorf("the rules nest more than %d levels deep", maxDepth) }

func checkHCL(src []byte) (err error) {
	s := scanner.New(src)
	s.Error = func(pos token.Pos, msg string) {
		if err == nil {
			err = line(pos.Line).errorf("%s%s", msg, hint(src, pos.Offset))
		}
	}
	var open []line // the lines of the open brackets
	var last token.Token
	for t := s.Scan(); err == nil; t = s.Scan() {
		at := line(t.Pos.Line)
		if last.Type == token.ASSIGN && (t.Type == token.EOF || t.Type == token.IDENT) {
			return line(last.Pos.Line).errorf(`a value in quotes must follow "=", as in policy = "read"`)
		}
		switch t.Type {
		case token.COMMENT:
			continue
		case token.LBRACE, token.LBRACK:
			if open = append(open, at); len(open) > maxDepth {
				return tooDeep(at)
			}
		case token.RBRACE, token.RBRACK:
			if len(open) == 0 {
				return at.errorf("%q closes nothing", t.Text)
			}
			open = open[:len(open)-1]
		case token.EOF:
			if len(open) > 0 {
				return open[len(open)-1].errorf("this bracket is never closed")
			}
			return nil
		}
		last = t
	}
	return err
}

// hint names the character at which the scanner stopped.
func hint(src []byte, offset int) string {
	if offset < 0 || offset >= len(src) {
		return ""
	}
	switch c := []rune(string(src[offset:min(offset+4, len(src))]))[0]; c {
	case '\'', '‘', '’', '“', '”', '„':
		return fmt.Sprintf(` %q; write strings in straight double quotes`, c)
	case ':':
		return ` ':'; HCL assigns with "=", and JSON must begin with "{" and cannot have comments`
	default:
		return fmt.Sprintf(" at %q", c)
	}
}

// checkJSON accepts valid JSON of objects, strings and lists of objects, with trailing commas.
func checkJSON(src []byte) (err error) {
	s := jsonscanner.New(src)
	s.Error = func(pos jsontoken.Pos, msg string) {
		if err == nil {
			err = line(pos.Line).errorf("%s%s", msg, hint(src, pos.Offset))
		}
	}
	strict := bytes.Clone(src)
	var open []jsontoken.Type
	var last jsontoken.Token
	inComment := false // A comment can be a list of lines.
	for t := s.Scan(); err == nil && t.Type != jsontoken.EOF; last, t = t, s.Scan() {
		at := line(t.Pos.Line)
		inList := len(open) > 0 && open[len(open)-1] == jsontoken.LBRACK
		if inList && (!inComment || t.Type != jsontoken.STRING) && t.Type != jsontoken.LBRACE && t.Type != jsontoken.COMMA && t.Type != jsontoken.RBRACK {
			return at.errorf("a list can hold only objects")
		}
		switch t.Type {
		case jsontoken.COLON:
			inComment = last.Text == commentKey
		case jsontoken.LBRACE, jsontoken.LBRACK:
			if open = append(open, t.Type); len(open) > maxDepth {
				return tooDeep(at)
			}
		case jsontoken.RBRACE, jsontoken.RBRACK:
			inComment = false
			if open = open[:max(len(open)-1, 0)]; last.Type == jsontoken.COMMA {
				strict[last.Pos.Offset] = ' '
			}
		}
	}
	if err != nil {
		return err
	}
	err = json.Unmarshal(strict, new(json.RawMessage))
	if at, ok := errors.AsType[*json.SyntaxError](err); ok {
		return line(1+strings.Count(string(strict[:max(at.Offset-1, 0)]), "\n")).errorf("%w", err)
	}
	return strictjson.Check(strict)
}
