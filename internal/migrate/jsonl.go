package migrate

import (
	"errors"
	"fmt"
	"io"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// readJSONL reads chord-plugin's own format.
func readJSONL(in input, take entryFunc) error {
	path := in.path
	f, err := in.open()
	if err != nil {
		return fmt.Errorf("open the export: %w", err)
	}
	defer f.Close() // read-only
	var stopped error
	err = jsonl.Read(textfile.NewReader(f), func(line int, e *jsonl.Entry) error {
		if e.Record {
			return nil // internal to the source ring
		}
		stopped = take(&Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.Expires, line: line})
		return stopped
	})
	switch wrong := (*jsonl.LineError)(nil); {
	case err == nil, stopped != nil:
		return stopped
	case errors.As(err, &wrong):
		return fmt.Errorf("%s: %w", path, wrong)
	}
	return readError(path, err)
}

// jsonlWriter writes chord-plugin's own format.
type jsonlWriter struct{ *jsonl.Writer }

func newJSONLWriter(w io.Writer) writer { return jsonlWriter{jsonl.NewWriter(w)} }

func (l jsonlWriter) put(e *Entry) error {
	return l.Put(&jsonl.Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.Expires})
}

func (l jsonlWriter) end() error { return l.End() }
