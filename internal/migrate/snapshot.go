package migrate

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// readSnapshot reads the output of "vault operator raft snapshot save".
func readSnapshot(in input, take entryFunc) error {
	return readArchive(in, "Vault", func(r *bufio.Reader) error { return readVaultState(in.path, r, take) })
}

// readVaultState reads the entries, each of which is a varint length followed by a protobuf message.
func readVaultState(path string, r *bufio.Reader, take entryFunc) error {
	for n := 1; ; n++ {
		size, err := binary.ReadUvarint(r)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err == nil && size > maxRecord:
			err = errRecordTooLarge
		}
		var e *Entry
		if err == nil {
			message := make([]byte, size)
			if _, err = io.ReadFull(r, message); err == nil {
				e, err = decodeStorageEntry(message)
			}
		}
		if err != nil {
			return fmt.Errorf("%s: entry %d of %s: %w; the file is truncated or damaged, or is a Nomad snapshot, which has the same layout", path, n, snapshotState, err)
		}
		if err := take(e); err != nil {
			return err
		}
	}
}

// decodeStorageEntry decodes Vault's StorageEntry message: field 1 is the key, and field 2 the value.
func decodeStorageEntry(message []byte) (*Entry, error) {
	e := &Entry{Value: []byte{}}
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		message = message[n:]
		if number <= 2 {
			if kind != protowire.BytesType {
				return nil, fmt.Errorf("field %d is not length-delimited", number)
			}
			content, _ := protowire.ConsumeBytes(message)
			if number == 1 {
				e.Key = string(content)
			} else {
				e.Value = content
			}
		}
		if n = protowire.ConsumeFieldValue(number, kind, message); n < 0 {
			return nil, protowire.ParseError(n)
		}
		message = message[n:]
	}
	if e.Key == "" {
		return nil, errors.New("entry has no key")
	}
	return e, nil
}
