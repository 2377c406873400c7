package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

var sampleChanges = []change{
	{key: "a", ballot: register.Ballot{Time: 258, Node: 3}},
	{drop: true},
	{key: "bc", ballot: register.Ballot{Time: 4, Node: 5}, txn: register.TxnID{Start: register.Ballot{Time: 6, Node: 7}, Attempt: 8}},
}

func encodeLogRow(changes []change, segmentBytes uint64) []byte {
	row := make([]byte, logHeaderBytes)
	putLogHeader(row, uint32(len(changes)), segmentBytes)
	for _, c := range changes {
		row = appendChange(row, c)
	}
	return row
}

func decodeChanges(value []byte) (changes []change, err error) {
	row, err := decodeLogRow(logKey(1<<bootBits), value)
	if err != nil {
		return nil, err
	}
	err = row.each(func(_ uint64, c change) bool {
		changes = append(changes, c)
		return true
	})
	return changes, err
}

func TestLogFormatIsStable(t *testing.T) {
	const z = "\x00\x00\x00\x00\x00\x00\x00"
	require.Equal(t, "L"+z+"\x09", string(logKey(9)))
	require.Equal(t, "\x01\x00\x00\x00\x03"+z+"\x09"+
		"\x01"+z[1:]+"\x01\x02"+z+"\x03"+"\x01a"+
		"\x00"+
		"\x02"+z+"\x04"+z+"\x05"+z+"\x06"+z+"\x07"+"\x00\x00\x00\x08"+"\x02bc",
		string(encodeLogRow(sampleChanges, 9)))
	require.Equal(t, "\x01"+z+"\x01"+z+"\x02"+z+"\x03"+z+"\x04", string(encodeSegments([]segment{{1, 2, 3, 4}})))
}

func TestTruncatedLogRowIsRejected(t *testing.T) {
	row := encodeLogRow(sampleChanges, 9)
	changes, err := decodeChanges(row)
	require.NoError(t, err)
	require.Equal(t, sampleChanges, changes)
	for n := range row {
		_, err := decodeChanges(row[:n])
		require.ErrorIs(t, err, ErrDamaged, "%d bytes", n)
	}
	_, err = decodeChanges(append(row, entryDrop))
	require.ErrorIs(t, err, ErrDamaged)
}

// FuzzLogFormat checks that whatever the decoders accept survives a round trip.
func FuzzLogFormat(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add(encodeLogRow(sampleChanges, 9))
	f.Add(encodeLogRow(nil, 0))
	f.Add(encodeSegments([]segment{{1, 2, 3, 4}, {5, 3, 3, 0}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if changes, err := decodeChanges(b); err == nil {
			again, err := decodeChanges(encodeLogRow(changes, 0))
			require.NoError(t, err)
			require.Equal(t, changes, again)
		}
		if segments, err := decodeSegments(b); err == nil {
			require.Equal(t, b, encodeSegments(segments))
		}
	})
}
