package migrate

import (
	"bufio"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/format/strictjson"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// consulEntry is a key as written by "consul kv export". Only Consul Enterprise sets the namespace and the
// partition.
type consulEntry struct {
	Key       string      `json:"key"`
	Flags     uint64      `json:"flags"`
	Value     consulValue `json:"value"`
	Namespace string      `json:"namespace,omitempty"`
	Partition string      `json:"partition,omitempty"`
}

// consulValue is nil only if the field is missing. Consul writes an empty value as "" or null.
type consulValue []byte

// UnmarshalJSON implements json.Unmarshaler.
func (v *consulValue) UnmarshalJSON(text []byte) error {
	err := json.Unmarshal(text, (*[]byte)(v))
	if *v == nil {
		*v = consulValue{}
	}
	return err
}

// scope describes the key's partition and namespace in Consul.
func (e *consulEntry) scope() string { return scope{e.Partition, e.Namespace}.String() }

// recordLimiter fails with errRecordTooLarge once more than maxRecord bytes have been read since the last
// reset. The decoder reads ahead, so a record of up to twice that size may pass.
type recordLimiter struct {
	r    io.Reader
	read int
}

func (b *recordLimiter) Read(p []byte) (int, error) {
	if b.read > maxRecord {
		return 0, errRecordTooLarge
	}
	n, err := b.r.Read(p[:min(len(p), maxRecord+1-b.read)])
	b.read += n
	return n, err
}

// readConsul reads the output of "consul kv export", an array of objects.
func readConsul(in input, take entryFunc) error {
	path := in.path
	f, err := in.open()
	if err != nil {
		return fmt.Errorf("open the Consul export: %w", err)
	}
	defer f.Close() // read-only
	lines := &lineCounter{r: textfile.NewReader(f)}
	limited := &recordLimiter{r: lines}
	// Consul's own import accepts duplicate names.
	c := consulReader{lines: lines, d: jsontext.NewDecoder(limited, jsontext.AllowDuplicateNames(true))}
	switch first, err := c.d.ReadToken(); {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%s is empty", path)
	case err != nil:
		_, err = c.locate(err)
		return notConsul(path, err)
	case first.Kind() == jsontext.KindBeginObject:
		return notConsul(path, fmt.Errorf("expected [ but found {; import the output of chord-plugin export as %s", JSON))
	case first.Kind() != jsontext.KindBeginArray:
		return notConsul(path, errors.New("expected [ at the start"))
	}
	scope, last := "", ""
	for c.d.PeekKind() != jsontext.KindEndArray {
		e, line, err := c.next()
		if err != nil {
			return notConsul(path, fmt.Errorf("line %d, %s: %w", line, position(e.Key, last), err))
		}
		limited.read = 0
		switch {
		case e.Key == "":
			return notConsul(path, fmt.Errorf("line %d, %s: an object has no key", line, position("", last)))
		case e.Value == nil:
			return notConsul(path, fmt.Errorf("line %d: key %q has no value", line, e.Key))
		case strings.ContainsRune(e.Key, utf8.RuneError):
			return fmt.Errorf("%s: line %d: key %q contains U+FFFD, which Consul writes in place of invalid UTF-8, so the original name is lost; rename the key in Consul", path, line, e.Key)
		case scope == "":
			scope = e.scope()
		case scope != e.scope():
			return fmt.Errorf("%s: line %d: key %q is in %s, but the preceding keys are in %s; export them separately and import each with its own -prefix", path, line, e.Key, e.scope(), scope)
		}
		last = e.Key
		if err := take(&Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, line: line}); err != nil {
			return err
		}
	}
	if _, err := c.d.ReadToken(); err != nil { // the closing bracket
		line, err := c.locate(err)
		return notConsul(path, fmt.Errorf("line %d, %s: %w", line, position("", last), err))
	}
	if _, err := c.d.ReadToken(); !errors.Is(err, io.EOF) {
		line, _ := c.locate(err)
		return notConsul(path, fmt.Errorf("line %d: unexpected data after the array", line))
	}
	return nil
}

// position describes an object by its key or, if it has none, by the previous key.
func position(key, last string) string {
	switch {
	case key != "":
		return fmt.Sprintf("key %q", key)
	case last != "":
		return fmt.Sprintf("after key %q", last)
	}
	return "the first object"
}

// consulReader reads the objects of the array.
type consulReader struct {
	d     *jsontext.Decoder
	lines *lineCounter
}

// next returns the next object and the line on which it starts. On an error, it returns the line of the
// error, as far as that is known.
func (c *consulReader) next() (e consulEntry, line int, err error) {
	text, err := c.d.ReadValue()
	if err != nil {
		line, err = c.locate(err)
		return e, line, err
	}
	line = c.lines.at(c.d.InputOffset() - int64(len(text)))
	err = json.Unmarshal(text, &e)
	return e, line, strictjson.Cause(err)
}

// locate splits an error of the decoder into its line and its cause.
func (c *consulReader) locate(err error) (line int, cause error) {
	if wrong, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return c.lines.at(wrong.ByteOffset), wrong.Err
	}
	return c.lines.at(c.d.InputOffset()), err
}

func notConsul(path string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errRecordTooLarge) || errors.As(err, new(*os.PathError)) {
		return readError(path, err)
	}
	return fmt.Errorf("%s is not the output of consul kv export (an array of objects with key, flags and value): %w", path, err)
}

// consulWriter writes the input format of "consul kv import".
type consulWriter struct {
	w     *bufio.Writer
	lines *json.Encoder
	begun bool
}

func newConsulWriter(w io.Writer) writer {
	buffered := bufio.NewWriter(w)
	return &consulWriter{w: buffered, lines: jsonl.NewEncoder(buffered)}
}

func (c *consulWriter) put(e *Entry) error {
	before := ","
	if !c.begun {
		before, c.begun = "[\n", true
	}
	if _, err := c.w.WriteString(before); err != nil {
		return err
	}
	value := e.Value
	if value == nil {
		value = []byte{}
	}
	return c.lines.Encode(consulEntry{Key: e.Key, Flags: e.Flags, Value: value})
}

func (c *consulWriter) end() error {
	text := "]\n"
	if !c.begun {
		text = "[]\n"
	}
	if _, err := c.w.WriteString(text); err != nil {
		return err
	}
	return c.w.Flush()
}
