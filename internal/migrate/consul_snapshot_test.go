package migrate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

// realSnapshot and realExport were written by one Consul server; see make.sh next to them.
const (
	realSnapshot = "testdata/consul-snapshot/consul.snap"
	realExport   = "testdata/consul-snapshot/consul.json"
)

const consulHeader = "\x81\xa9LastIndex\x07"

type object = map[string]any

// consulRecord encodes a record as Consul does, with the same msgpack type for text and for bytes.
func consulRecord(recordType byte, value any) string {
	var encoded []byte
	codec.NewEncoderBytes(&encoded, &codec.MsgpackHandle{}).MustEncode(value)
	return string(append([]byte{recordType}, encoded...))
}

func keyRecord(key string) string { return consulRecord(consulKey, object{"Key": key, "Value": "v"}) }

func packed(t *testing.T, files ...migratetest.File) string {
	var b bytes.Buffer
	require.NoError(t, migratetest.Pack(&b, files...))
	return writeTemp(t, "consul.snap", b.Bytes())
}

func consulFiles(records ...string) []migratetest.File {
	return migratetest.Files([]byte(consulHeader + strings.Join(records, "")))[:3]
}

func snapshotImport(t *testing.T, path string) (*Import, *faultyBackend) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	return &Import{Backend: b, Format: ConsulSnapshot, Path: path, Timeout: time.Minute}, b
}

func storedKeys(t *testing.T, b backend.Backend) []string {
	list, err := b.List(t.Context(), backend.ListQuery{})
	require.NoError(t, err)
	var keys []string
	for _, item := range list.Items {
		keys = append(keys, item.Name)
	}
	return keys
}

// TestRealConsulSnapshot compares the keys of a snapshot with Consul's own export.
func TestRealConsulSnapshot(t *testing.T) {
	m, b := snapshotImport(t, realSnapshot)
	report, err := m.Run(t.Context())
	require.NoError(t, err)
	require.True(t, report.Verified)
	require.Equal(t, 6, report.Written)
	require.Equal(t, Problems{1, []Problem{{Key: "lock/ephemeral", What: "Consul would delete it when the session that locks it ends"}}}, report.LeftOut)
	require.Equal(t, Problems{1, []Problem{{Key: "lock/held", What: "locked in Consul; imported without the lock"}}}, report.Doubtful)
	require.Equal(t, map[string]int{
		"nodes": 2, "services": 2, "health checks": 2, "sessions": 3, "locks on keys": 1, "markers of deleted keys": 1,
		"ACL tokens": 2, "ACL policies": 2, "ACL roles": 1, "configuration entries": 1, "autopilot settings": 1, "table indexes": 14,
	}, report.NotImported)

	export := Import{Backend: b, Format: ConsulExport, Path: realExport, Timeout: time.Minute, Others: RefuseOthers, DryRun: true}
	export.Exclude = []string{"lock/ephemeral"}
	same, err := export.Run(t.Context())
	require.NoError(t, err)
	require.True(t, same.Verified)
	require.Equal(t, report.SHA256, same.SHA256)
}

// TestConsulSnapshotNamesTheUnknown checks that nothing from a newer Consul is dropped in silence.
func TestConsulSnapshotNamesTheUnknown(t *testing.T) {
	m, b := snapshotImport(t, packed(t, consulFiles(
		consulRecord(42, "protobuf"), consulRecord(50, object{"Key": "not a key"}), consulRecord(50, nil), consulRecord(65, []int{1}),
		consulRecord(consulKey, object{"Key": "a", "Expiry": 5, "Namespace": "default", "Partition": ""}),
		consulRecord(consulChunks, object{"ChunkMap": map[int]string{1: "x"}}),
	)...))
	report, err := m.Run(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"a"}, storedKeys(t, b))
	require.Equal(t, map[string]int{
		"resources": 1, "records of unknown type 50": 2, "records of unknown type 65 (Consul Enterprise)": 1,
		`unknown fields "Expiry" of keys`: 1, "buffers of unfinished writes": 1,
	}, report.NotImported)
}

func TestConsulSnapshotNamespaces(t *testing.T) {
	in := func(partition, namespace, key string) string {
		return consulRecord(consulKey, object{"Key": key, "Partition": partition, "Namespace": namespace})
	}
	path := packed(t, consulFiles(keyRecord("a"), in("default", "team", "b"), in("", "team", "c"), in("eu", "team", "d"))...)
	m, b := snapshotImport(t, path)
	_, err := m.Run(t.Context())
	require.ErrorContains(t, err, `(partition "default", namespace "team": 2; partition "eu", namespace "team": 1); import one namespace at a time`)
	require.Empty(t, storedKeys(t, b))

	for chosen, want := range map[scope][]string{{"", "default"}: {"a"}, {"", "team"}: {"b", "c"}, {"eu", "team"}: {"d"}} {
		m, b := snapshotImport(t, path)
		m.Partition, m.Namespace = chosen.partition, chosen.namespace
		report, err := m.Run(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, storedKeys(t, b))
		require.Len(t, report.NotImported, 2)
	}
	m.Namespace = "taem"
	_, err = m.Run(t.Context())
	require.ErrorContains(t, err, `has no keys to import (keys in partition "default", namespace "default": 1; `)
	m.Format, m.Path = ConsulExport, realExport
	_, err = m.Run(t.Context())
	require.EqualError(t, err, "-namespace and -partition apply only to consul-snapshot")

	var many []string
	for i := range 3 * maxNamed {
		many = append(many, in("", fmt.Sprint(i), "k"))
	}
	m, _ = snapshotImport(t, packed(t, consulFiles(many...)...))
	_, err = m.Run(t.Context())
	require.ErrorContains(t, err, "further namespaces: 200")
}

// TestSelection checks that keys outside the selection are neither imported nor deleted as extra keys.
func TestSelection(t *testing.T) {
	m, b := snapshotImport(t, packed(t, consulFiles(keyRecord("app/a/1"), keyRecord("app/a/bad\x00"), keyRecord("app/b"), keyRecord("other"))...))
	for _, key := range []string{"new/a/extra", "new/a/bad", "new/b"} {
		_, err := b.Put(t.Context(), key, nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	m.Strip, m.Prefix, m.Others = "app/", "new/", DeleteOthers
	_, err := m.Run(t.Context())
	require.ErrorContains(t, err, "use -only")
	m.Only = "app/a/"
	_, err = m.Run(t.Context())
	require.ErrorContains(t, err, "1 of 2 keys cannot be stored")
	m.Exclude = []string{"app/a/bad"}
	report, err := m.Run(t.Context())
	require.NoError(t, err)
	require.Equal(t, map[string]int{"keys that -only or -exclude leaves out": 3}, report.NotImported)
	require.Equal(t, []string{"new/a/1", "new/a/bad", "new/b"}, storedKeys(t, b))

	m.Only = "app/typo"
	_, err = m.Run(t.Context())
	require.ErrorContains(t, err, "has no keys to import")
}

// TestConsulSnapshotRefused checks that a bad snapshot changes nothing, even if valid keys come first.
func TestConsulSnapshotRefused(t *testing.T) {
	after := func(records ...string) []migratetest.File {
		return consulFiles(append([]string{keyRecord("a")}, records...)...)
	}
	good := after()
	for want, files := range map[string][]migratetest.File{
		"is damaged: state.bin has SHA-256":                 {good[0], consulFiles(keyRecord("b"))[1], good[2]},
		"has no checksum for meta.json":                     good[:2],
		"is not a Consul snapshot: state.bin is missing":    {good[0], good[2]},
		"field LastIndex is missing":                        migratetest.Files([]byte{0x80}),
		"use chord-plugin import vault-raft-snapshot":       migratetest.Files(migratetest.State(migratetest.Entry{Key: "a"})),
		"use chord-plugin snapshot restore":                 migratetest.Files([]byte(`{"format":"chord-plugin/1"}`)),
		"has no keys to import":                             consulFiles(),
		"record 2 of state.bin: unexpected EOF":             after("\x02"),
		"record 3 of state.bin: unexpected EOF":             after(keyRecord("b"), "\x02\x81\xa5Value\xdb\xff\xff\xff\xff"),
		"record 4 of state.bin: unexpected EOF":             after(keyRecord("b"), keyRecord("c"), "\x32\xdd\xff\xff\xff\xff"),
		"nested more than":                                  after("\x32" + strings.Repeat("\x91", 1000)),
		"expected a map":                                    after("\x00\x00"),
		"a key has no name":                                 after(keyRecord("")),
		"field Flags":                                       after(consulRecord(consulKey, object{"Key": "b", "Flags": -1})),
		"a session's ID has 65 bytes":                       after(consulRecord(consulSession, object{"ID": strings.Repeat("x", 65)})),
		"1 of 2 keys cannot be stored; nothing was written": after(keyRecord("a")),
		"1 of 3 keys cannot be stored; nothing was written": after(keyRecord("b"), keyRecord(strings.Repeat("k", 1<<20))),
	} {
		m, b := snapshotImport(t, packed(t, files...))
		report, err := m.Run(t.Context())
		require.ErrorContains(t, err, want)
		require.Empty(t, storedKeys(t, b), want)
		for _, refused := range report.Refused.First {
			require.Less(t, len(refused.Key), 2*maxNamedKey)
		}
	}
}

// zeros is an endless stream that counts the bytes read.
type zeros struct{ read int }

func (z *zeros) Read(p []byte) (int, error) {
	clear(p)
	z.read += len(p)
	return len(p), nil
}

func TestConsulRecordIsBounded(t *testing.T) {
	var endless zeros
	err := readConsulState("bomb", io.MultiReader(strings.NewReader(consulHeader+"\x32\xdb\xff\xff\xff\xff"), &endless), func(*Entry) error { return nil })
	require.ErrorIs(t, err, errRecordTooLarge)
	require.LessOrEqual(t, endless.read, maxRecord)
}

// TestConsulStateStreams checks that values survive the reuse and growth of the buffer, and that a key is
// delivered before the rest of the input is read.
func TestConsulStateStreams(t *testing.T) {
	state := []string{consulHeader}
	var want, got []Entry
	for i, size := range []int{0, 31, 32, recordBuffer - 100, 200, 5 * recordBuffer, 1, 3 * recordBuffer, 9 * recordBuffer} {
		e := Entry{Key: fmt.Sprint(i), Value: bytes.Repeat([]byte{byte(i)}, size)}
		want, state = append(want, e), append(state, consulRecord(consulKey, object{"Key": e.Key, "Value": e.Value}))
	}
	in := strings.NewReader(strings.Join(state, ""))
	require.NoError(t, readConsulState("state", iotest.DataErrReader(in), func(e *Entry) error {
		if len(got) == 0 {
			require.Less(t, in.Size()-int64(in.Len()), int64(2*recordBuffer))
		}
		got = append(got, *e)
		return nil
	}))
	require.Equal(t, want, got)
}

func FuzzConsulState(all *testing.F) {
	file, err := os.ReadFile(realSnapshot)
	require.NoError(all, err)
	unpacked, err := gzip.NewReader(bytes.NewReader(file))
	require.NoError(all, err)
	archive := tar.NewReader(unpacked)
	for range 2 { // state.bin is the second file
		_, err = archive.Next()
		require.NoError(all, err)
	}
	state, err := io.ReadAll(archive)
	require.NoError(all, err)
	f := fuzzseed.Of(all)
	f.Add(state)
	f.Add([]byte(consulHeader + "\x02\x83\xa3Key\xa1k\xa5Value\xc4\x01v\xa5Flags\xcd\x01\x00"))
	f.Add([]byte(consulHeader + "\x03\x82\xa2ID\xa1s\xa8Behavior\xa6delete\x02\xde\x00\x03\xa3Key\xa1k\xa7Session\xa1s\xa9Namespace\xc0"))
	f.Fuzz(func(t *testing.T, state []byte) {
		read := func(r io.Reader) (entries []Entry, failed bool) {
			size := 0
			err := readConsulState("state", r, func(e *Entry) error {
				size += len(e.Key) + len(e.Value)
				require.Equal(t, e.notKey, e.Key == "")
				entries = append(entries, *e)
				return nil
			})
			require.LessOrEqual(t, size, len(state))
			return entries, err != nil
		}
		whole, failed := read(bytes.NewReader(state))
		bytewise, failedToo := read(iotest.OneByteReader(bytes.NewReader(state)))
		require.Equal(t, whole, bytewise)
		require.Equal(t, failed, failedToo)
	})
}
