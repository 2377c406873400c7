package snapfile

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// fakeInstance is a ringadmin.Instance with fixed entries.
type fakeInstance []ringadmin.InstantEntry

func (s fakeInstance) At() time.Time { return time.UnixMilli(1e12) }

func (s fakeInstance) Each(_ string, values bool, take func(*ringadmin.InstantEntry) error) error {
	for _, e := range s {
		e.Size = len(e.Value)
		if !values {
			e.Value = nil
		}
		if err := take(&e); err != nil {
			return err
		}
	}
	return nil
}

func packed(t testing.TB, keys int, all bool) []byte {
	s := fakeInstance{{Entry: backend.Entry{Key: "fleeting", Session: "s"}, Fleeting: true}}
	for i := range keys {
		s = append(s, ringadmin.InstantEntry{Entry: backend.Entry{Key: fmt.Sprintf("key/%04d", i), Value: bytes.Repeat([]byte{byte(i)}, i%300), Flags: uint64(i), ModifyIndex: 7}})
	}
	var b bytes.Buffer
	src := Source{Instance: s, All: all, Info: Info{RingID: "r", Agent: "test"}, Records: []*jsonl.Entry{{Key: "token/x", Value: []byte("{}"), Record: true}}}
	require.NoError(t, src.Write(&b))
	return b.Bytes()
}

// Values are stored in base64, so a file is a third larger than the data unless the compression makes up for that.
func TestCiphertextDoesNotGrow(t *testing.T) {
	const total = 400_000
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{4_000, 100_000} {
		var entries fakeInstance
		for i := range total / size {
			value := make([]byte, size)
			_, _ = random.Read(value) // It never fails.
			entries = append(entries, ringadmin.InstantEntry{Key: fmt.Sprintf("key/%04d", i), Value: value})
		}
		var snapshot, increment bytes.Buffer
		require.NoError(t, (&Source{Instance: entries}).Write(&snapshot))
		require.NoError(t, WriteEntries(&increment, &Info{Chain: Chain{Increment: "next"}}, nil, func(take func(*jsonl.Entry) error) error {
			return entries.Each("", true, func(e *ringadmin.InstantEntry) error { return take(&jsonl.Entry{Key: e.Key, Value: e.Value}) })
		}))
		require.InEpsilon(t, total, snapshot.Len(), 0.03, "a snapshot of values with %d bytes", size)
		require.InEpsilon(t, total, increment.Len(), 0.03, "an increment of values with %d bytes", size)
	}
}

func TestRoundTrip(t *testing.T) {
	var keys, records int
	info, err := Read(bytes.NewReader(packed(t, 500, false)), nil, func(e *jsonl.Entry) error {
		if e.Record {
			records++
			return nil
		}
		require.Equal(t, fmt.Sprintf("key/%04d", keys), e.Key)
		require.Len(t, e.Value, keys%300)
		require.Nil(t, e.State)
		keys++
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, 500, keys)
	require.Equal(t, 1, records)
	require.Equal(t, &Info{RingID: "r", Agent: "test", Time: time.UnixMilli(1e12).UTC(), Keys: 500, Records: 1, Bytes: 64750, Fleeting: 1, LongestKey: 8, LargestValue: 299, ACLs: ACLCounts{Tokens: 1}}, info)
	var first *jsonl.Entry
	_, err = Read(bytes.NewReader(packed(t, 0, true)), nil, func(e *jsonl.Entry) error { first = e; return nil })
	require.NoError(t, err)
	require.Equal(t, &jsonl.Entry{Key: "fleeting", Value: []byte{}, State: &jsonl.State{Session: "s"}}, first)
	stop := errors.New("enough")
	_, err = Read(bytes.NewReader(packed(t, 2, false)), nil, func(*jsonl.Entry) error { return stop })
	require.Equal(t, stop, err)
	_, err = Read(bytes.NewReader(packed(t, 2, false)), func(*Info) error { return stop }, nil)
	require.Equal(t, stop, err)
}

func gunzipped(t *testing.T, packed []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	return text
}

// TestDamage checks that every truncation, and every bit flip that changes the content, is detected.
func TestDamage(t *testing.T) {
	whole := packed(t, 200, false)
	none := func(*jsonl.Entry) error { return nil }
	r := rand.New(rand.NewPCG(1, 2))
	for range 400 {
		text := bytes.Clone(whole)
		at := r.IntN(len(text))
		if at >= 3 && at < 10 {
			continue // gzip's header has a timestamp and other fields that are not read
		}
		text[at] ^= 1 << r.IntN(8)
		_, err := Read(bytes.NewReader(text), nil, none)
		if err == nil { // some bits are padding, or select between identical back-references
			require.Equal(t, gunzipped(t, whole), gunzipped(t, text), "byte %d", at)
		} else {
			require.ErrorIs(t, err, ErrDamaged, "byte %d", at)
		}
		_, err = Read(bytes.NewReader(whole[:at]), nil, none)
		require.ErrorIs(t, err, ErrDamaged, "%d bytes", at)
	}
	_, err := Read(bytes.NewReader([]byte(`{"format":"chord-plugin/1"}`)), nil, none)
	require.ErrorContains(t, err, "use import")
}
