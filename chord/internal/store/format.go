package store

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// oldestFormat and newestFormat bound the data directory formats that this build reads. The format
	// covers the FORMAT file, the other directory entries, the keys and values in Pebble, and the Shard
	// function. A directory's format is the highest level at which its member has worked, so that no
	// build opens data that it could misread. upgrade.go opens the earlier formats.
	oldestFormat = 1
	newestFormat = ring.Level
	// maxFormatFile is the maximum size of the FORMAT file in bytes.
	maxFormatFile = 4096
	// product is the first field of the FORMAT file.
	product = "chord-plugin data"
)

// The states of a data directory.
const (
	// stateNew means that the first start has not completed, so nothing was ever acknowledged.
	stateNew = "new"
	// stateReady means that the database holds an identity. From then on, a missing database is data loss
	// rather than a new member.
	stateReady = "ready"
	// stateRefused means that the directory is a stale copy, with which the member must not rejoin. The
	// state lasts until the directory is emptied, or opened with a new Options.Restored.
	stateRefused = "refused"
)

var errOtherVersion = errors.New("run the version that wrote it, or a newer one; nothing was changed")

// format is the content of the FORMAT file.
type format struct {
	Product string `json:"product"`
	Format  int    `json:"format"`
	Shards  int    `json:"shards"`
	State   string `json:"state"`
}

// encode returns the text of the FORMAT file, which is one line of JSON.
func (f format) encode() []byte {
	b, err := json.Marshal(f)
	if err != nil {
		panic(fmt.Sprintf("store: encoding a format: %v", err)) // none of its fields can fail to encode
	}
	return append(b, '\n')
}

// parseFormat is the inverse of encode. It checks the version before the other fields, so that a newer
// format is not reported as damage.
func parseFormat(b []byte) (format, error) {
	var f format
	if err := json.Unmarshal(b, &f); err != nil || f.Product != product {
		return format{}, errors.New("FORMAT file was not written by chord-plugin")
	}
	if f.Format < oldestFormat || f.Format > newestFormat {
		return format{}, fmt.Errorf("has format %d, but this build supports formats up to %d; %w", f.Format, newestFormat, errOtherVersion)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	f = format{}
	if err := d.Decode(&f); err != nil {
		return format{}, fmt.Errorf("FORMAT file is damaged: %w", err)
	}
	switch {
	case f.Shards < 1 || f.Shards > MaxShards:
		return format{}, fmt.Errorf("FORMAT file is damaged: %d shards, must be 1 to %d", f.Shards, MaxShards)
	case f.State != stateNew && f.State != stateReady && f.State != stateRefused:
		return format{}, fmt.Errorf("FORMAT file is damaged: state is %q, must be %q, %q or %q", f.State, stateNew, stateReady, stateRefused)
	case !bytes.Equal(f.encode(), b):
		return format{}, errors.New("FORMAT file is damaged: not in canonical form")
	}
	return f, nil
}

// The keys in Pebble: a byte for the table, then the key of the row.
const (
	tableCell          = 'c' // + key -> register.AppendCell
	tableConfiguration = 'r' // + epoch, 8 bytes big-endian -> ring.Configuration.Encode
	tableMark          = 'm' // + shard, 2 bytes big-endian -> version 1, high water as uvarint
	tableIdentity      = 'i' // -> version 1, node (nodeBytes), boot as 8 bytes big-endian
	tableFence         = 'f' // + lock -> register.AppendFenceEntry
	tableHeld          = 'h' // + session (length as uvarint, bytes), key -> nothing
	tableExpiring      = 'e' // + key -> nothing
	tableIndex         = 'x' // -> version 1, indexVersion, the boot up to which the indexes are complete; during a rebuild, the last key done
	tableFenced        = 'g' // + part of the key, 2 bytes big-endian, key -> time and node of the accepted ballot, 8 bytes big-endian each
	tableCopied        = 'p' // -> version 1, epoch, bound, part (the bits of a float64), 8 bytes big-endian each, the last key
	tableVote          = 'v' // + time and node of the ballot, 8 bytes big-endian each -> an open vote, as a vote.MsgVote
	tableReturning     = 'b' // -> version 1, the boot and the marks of RejoinState, the last boot, 8 bytes big-endian each
	tableBatch         = 'k' // -> version 1, the shards; + number of the last batch -> version 1, the batches in Progress; 8 bytes big-endian each
	tablePeer          = 'o' // + ID of another member -> version 1, the fields of PeerState, big-endian
	tableRestored      = 'n' // -> the last Options.Restored
	tableDeparting     = 'u' // -> version 1; exists while Store.Departing is true
	tableLog           = 'L' // + number of the last entry, 8 bytes big-endian -> the changes of one batch, see log_format.go; sorts before all other tables
	tableHead          = 'M' // + key -> the cell's head, encoded as a cell
	tableHeadsBuilt    = 'y' // -> version 1; during a build of the heads, the row of the next cell
	tableSegments      = 's' // -> version 1, then for each segment of the log its identity, start, end and size, 8 bytes big-endian each
)

// nodeBytes is the length of Identity.Node.
const nodeBytes = 32

const rowVersion = 1

var identityKey = []byte{tableIdentity}

func appendCellKey(dst []byte, key string) []byte {
	return append(append(dst, tableCell), key...)
}

func configurationKey(epoch uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{tableConfiguration}, epoch)
}

func markKey(shard int) []byte {
	return binary.BigEndian.AppendUint16([]byte{tableMark}, uint16(shard))
}

func encodeMark(m register.Mark) []byte {
	return binary.AppendUvarint([]byte{rowVersion}, m.HighWater)
}

func decodeMark(b []byte) (register.Mark, error) {
	if len(b) < 2 || b[0] != rowVersion {
		return register.Mark{}, fmt.Errorf("invalid mark: %d bytes, not a row of version %d", len(b), rowVersion)
	}
	v, n := binary.Uvarint(b[1:])
	if n != len(b)-1 {
		return register.Mark{}, fmt.Errorf("invalid mark: varint does not match the row's %d bytes", len(b))
	}
	return register.Mark{HighWater: v}, nil
}

func encodeIdentity(id Identity) []byte {
	b := append([]byte{rowVersion}, id.Node...)
	return binary.BigEndian.AppendUint64(b, id.Boot)
}

func decodeIdentity(b []byte) (Identity, error) {
	if len(b) != 1+nodeBytes+8 || b[0] != rowVersion {
		return Identity{}, fmt.Errorf("invalid identity: %d bytes, not a row of version %d", len(b), rowVersion)
	}
	return Identity{
		Node: bytes.Clone(b[1 : 1+nodeBytes]),
		Boot: binary.BigEndian.Uint64(b[1+nodeBytes:]),
	}, nil
}
