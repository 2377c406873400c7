package migrate

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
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
	c := consulReader{lines: lines, d: json.NewDecoder(limited)}
	switch first, err := c.d.Token(); {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%s is empty", path)
	case err != nil:
		return notConsul(path, err)
	case first == json.Delim('{'):
		return notConsul(path, fmt.Errorf("expected [ but found {; import the output of chord-plugin export as %s", JSON))
	case first != json.Delim('['):
		return notConsul(path, errors.New("expected [ at the start"))
	}
	scope, last := "", ""
	for c.d.More() {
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
	if _, err := c.d.Token(); err != nil { // the closing bracket
		return notConsul(path, fmt.Errorf("line %d, %s: %w", lines.at(c.d.InputOffset()), position("", last), err))
	}
	if _, err := c.d.Token(); !errors.Is(err, io.EOF) {
		if errors.As(err, new(*textfile.FormatError)) {
			return notConsul(path, err)
		}
		return notConsul(path, fmt.Errorf("line %d: unexpected data after the array", lines.at(c.d.InputOffset())))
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
	d     *json.Decoder
	lines *lineCounter
	text  json.RawMessage
	// scanned is the number of bytes that the offsets in the decoder's syntax errors already include.
	scanned int64
	begun   bool
}

// next returns the next object and the line on which it starts. On an error, it returns the line of the
// error, as far as that is known.
func (c *consulReader) next() (e consulEntry, line int, err error) {
	start := c.d.InputOffset()
	if c.begun {
		start++ // skip the comma
	}
	c.begun = true
	if err := c.d.Decode(&c.text); err != nil {
		if wrong := (*json.SyntaxError)(nil); errors.As(err, &wrong) {
			start = max(start, start+wrong.Offset-c.scanned-1)
		}
		return e, c.lines.at(start), err
	}
	end := c.d.InputOffset()
	c.scanned += end - start
	line = c.lines.at(end - int64(len(c.text)))
	return e, line, json.Unmarshal(c.text, &e)
}

func notConsul(path string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errRecordTooLarge) || errors.As(err, new(*os.PathError)) || errors.As(err, new(*textfile.FormatError)) {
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
