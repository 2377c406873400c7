package command

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/strictjson"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// maxTxnInput is the maximum size of the input in bytes.
const maxTxnInput = 16 << 20

// opExample shows the form of the input in error messages.
const opExample = `[{"verb": "set", "key": "a", "value": "text"}]`

// readOps reads the operations from standard input. It also returns the line on which each of them begins.
func (s *streams) readOps() (ops []backend.TxnOp, lines []int, err error) {
	text, err := textfile.Read(s.stdin, maxTxnInput)
	switch {
	case errors.Is(err, textfile.ErrTooLong):
		return nil, nil, usagef("standard input exceeds %d bytes; split the transaction", maxTxnInput)
	case errors.Is(err, textfile.ErrNotUTF8):
		return nil, nil, usagef("standard input is not a JSON array of operations: %w; use base64 for binary values", err)
	case err != nil:
		return nil, nil, fmt.Errorf("read the operations from standard input: %w", err)
	case len(bytes.TrimSpace(text)) == 0:
		return nil, nil, usagef("standard input is empty; expected a JSON array of operations, such as %s", opExample)
	}
	p := &opParser{text: text, line: 1}
	if ops, lines, err = p.parse(); err != nil {
		return nil, nil, usagef("standard input, line %d: %w", p.line, err)
	}
	return ops, lines, nil
}

// opParser parses the input of txn. After an error, line is where it occurred.
type opParser struct {
	text         []byte
	decoder      *json.Decoder
	offset, line int
}

// advance moves line forward to an offset in the text.
func (p *opParser) advance(offset int64) {
	p.line += bytes.Count(p.text[p.offset:offset], []byte("\n"))
	p.offset = int(offset)
}

// token returns the next token, and moves to its line.
func (p *opParser) token() (json.Token, error) {
	token, err := p.decoder.Token()
	p.advance(p.decoder.InputOffset())
	return token, err
}

func (p *opParser) parse() (ops []backend.TxnOp, lines []int, err error) {
	if err := p.checkSyntax(); err != nil {
		return nil, nil, err
	}
	p.decoder = json.NewDecoder(bytes.NewReader(p.text))
	if token, err := p.token(); err != nil || token != json.Delim('[') {
		return nil, nil, fmt.Errorf("expected a JSON array of operations, such as %s", opExample)
	}
	for p.decoder.More() {
		if token, err := p.token(); err != nil || token != json.Delim('{') {
			return nil, nil, fmt.Errorf("operation %d: expected a JSON object, as in %s", len(ops), opExample)
		}
		if len(ops) == backend.MaxTxnOps {
			return nil, nil, fmt.Errorf("the transaction has too many operations: the limit is %d; split it", backend.MaxTxnOps)
		}
		lines = append(lines, p.line)
		op, err := p.parseOp()
		if err != nil {
			return nil, nil, fmt.Errorf("operation %d: %w", len(ops), err)
		}
		ops = append(ops, op)
	}
	if _, err := p.token(); err != nil {
		return nil, nil, err
	}
	if _, err := p.token(); !errors.Is(err, io.EOF) {
		return nil, nil, errors.New("unexpected data after the array; put all operations in one array")
	}
	return ops, lines, nil
}

// checkSyntax checks the first JSON value of the text. It is a separate pass, because the offset in a syntax
// error is unreliable once a decoder has returned tokens.
func (p *opParser) checkSyntax() error {
	err := json.NewDecoder(bytes.NewReader(p.text)).Decode(new(json.RawMessage))
	var syntax *json.SyntaxError
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		p.advance(int64(len(bytes.TrimRight(p.text, " \t\n"))))
		return errors.New("the JSON ends too early; a closing quote, brace or bracket is missing")
	case !errors.As(err, &syntax):
		return err
	}
	p.advance(max(syntax.Offset-1, 0))
	before, rest := bytes.TrimSpace(p.text[:p.offset]), p.text[p.offset:]
	switch {
	case bytes.HasSuffix(before, []byte(",")) && (rest[0] == ']' || rest[0] == '}'):
		return fmt.Errorf("invalid JSON: remove the comma before %c", rest[0])
	case rest[0] == '\'' || bytes.HasPrefix(rest, []byte("“")):
		return errors.New(`invalid JSON: strings need straight double quotes (")`)
	case rest[0] == '/' || rest[0] == '#':
		return errors.New("invalid JSON: comments are not allowed")
	}
	return fmt.Errorf("invalid JSON: %w", err)
}

// opFields lists the fields of an operation.
var opFields = []string{"verb", "key", "value", "base64", "flags", "index", "session", "expires_after", "fence_key", "fence_token"}

// verbFields lists the fields that each verb uses, besides the verb, the key and the fence.
var verbFields = map[backend.Verb][]string{
	backend.VerbSet:            {"value", "base64", "flags", "expires_after"},
	backend.VerbCAS:            {"value", "base64", "flags", "expires_after", "index"},
	backend.VerbLock:           {"value", "base64", "flags", "session"},
	backend.VerbUnlock:         {"value", "base64", "flags", "session"},
	backend.VerbDeleteCAS:      {"index"},
	backend.VerbCheckIndex:     {"index"},
	backend.VerbCheckSession:   {"session"},
	backend.VerbDelete:         nil,
	backend.VerbDeleteTree:     nil,
	backend.VerbGet:            nil,
	backend.VerbGetOrEmpty:     nil,
	backend.VerbGetTree:        nil,
	backend.VerbCheckNotExists: nil,
}

// checkUnused returns an error for a field that the operation's verb would ignore, and moves to its line. A
// zero value is allowed, because many programs write every field. lines has the line of each given field.
func (p *opParser) checkUnused(op backend.TxnOp, value *string, lines map[string]int) error {
	used, known := verbFields[op.Verb]
	if !known {
		return nil // the agent rejects the verb
	}
	isSet := map[string]bool{
		"value": value != nil && *value != "", "base64": len(op.Value) > 0, "flags": op.Flags != 0,
		"index": op.Index != 0, "session": op.Session != "", "expires_after": op.ExpiresAfter != 0,
	}
	for _, name := range opFields {
		if !isSet[name] || slices.Contains(used, name) {
			continue
		}
		var users []string
		for _, verb := range backend.Verbs() {
			if slices.Contains(verbFields[verb], name) {
				users = append(users, string(verb))
			}
		}
		p.line = lines[name]
		return fmt.Errorf("%s does not use %s; remove the field, or use a verb that does: %s", op.Verb, name, strings.Join(users, ", "))
	}
	return nil
}

// parseOp parses the rest of an object whose opening brace has been read.
func (p *opParser) parseOp() (op backend.TxnOp, err error) {
	var value *string
	var expiresAfter string
	targets := map[string]any{
		"verb": &op.Verb, "key": &op.Key, "value": &value, "base64": &op.Value, "flags": &op.Flags, "index": &op.Index,
		"session": &op.Session, "expires_after": &expiresAfter, "fence_key": &op.Fence.Key, "fence_token": &op.Fence.Token,
	}
	lines := map[string]int{}
	for p.decoder.More() {
		token, err := p.token()
		if err != nil {
			return op, err
		}
		name := strings.ToLower(fmt.Sprint(token))
		switch {
		case targets[name] == nil:
			return op, unknownField(name)
		case lines[name] > 0:
			return op, fmt.Errorf("%s is given twice; remove one", name)
		}
		lines[name] = p.line
		if err := p.parseField(targets[name]); err != nil {
			return op, fmt.Errorf("%s: %w", name, err)
		}
		if value != nil && op.Value != nil {
			return op, errors.New("value and base64 are mutually exclusive")
		}
		if name == "expires_after" && expiresAfter != "" {
			if op.ExpiresAfter, err = time.ParseDuration(expiresAfter); err != nil {
				return op, fmt.Errorf(`expires_after: invalid duration %.40q; use a number and a unit of s, m or h, such as "90s"`, expiresAfter)
			}
		}
	}
	if err := p.checkUnused(op, value, lines); err != nil {
		return op, err
	}
	if value != nil {
		op.Value = []byte(*value)
	}
	_, err = p.token()
	return op, err
}

// parseField decodes the next value into target. Its errors do not quote the value, which may be a secret.
func (p *opParser) parseField(target any) error {
	var raw json.RawMessage
	if err := p.decoder.Decode(&raw); err != nil {
		return err
	}
	err := json.Unmarshal(raw, target)
	var mismatch *json.UnmarshalTypeError
	switch {
	case errors.As(err, &mismatch) && mismatch.Type.Kind() == reflect.Uint64:
		return errors.New("expected a whole number from 0 to 2^64-1, without quotes")
	case errors.As(err, new(base64.CorruptInputError)):
		return errors.New("expected standard base64 with padding; use value for plain text")
	case err != nil:
		return errors.New("expected a string in double quotes")
	}
	if err := strictjson.Check(raw); err != nil {
		return fmt.Errorf("%w; use base64 for binary values", err)
	}
	return nil
}

func unknownField(name string) error {
	if name == "kv" {
		return errors.New(`"KV" belongs to the format of Consul's /v1/txn; move its fields up into the operation, and rename its encoded Value to base64`)
	}
	if near := agent.Near(name, opFields); near != "" {
		return fmt.Errorf("unknown field %.40q; did you mean %q?", name, near)
	}
	return fmt.Errorf("unknown field %.40q; the fields are %s", name, strings.Join(opFields, ", "))
}
