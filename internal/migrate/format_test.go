package migrate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

// writeTemp writes a temporary file and returns its path.
func writeTemp(t *testing.T, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}

// readAll reads a source to its end.
func readAll(t *testing.T, name, path string) (entries []Entry, leftOut []string, err error) {
	t.Helper()
	f, err := formatOf(name)
	require.NoError(t, err)
	s := &source{format: f, input: input{path: path}, leftOut: func(key, _ string) { leftOut = append(leftOut, key) }}
	err = s.each(context.Background(), func(e *Entry) error {
		e.line = 0 // covered by TestErrorPositions
		entries = append(entries, *e)
		return nil
	})
	return entries, leftOut, err
}

// TestRefused checks that each bad input gets an error that says what is wrong and where.
func TestRefused(t *testing.T) {
	keyring := migratetest.Entry{Key: "core/keyring", Value: "k"}
	snapshot := func(files ...migratetest.File) []byte {
		var b bytes.Buffer
		require.NoError(t, migratetest.Pack(&b, files...))
		return b.Bytes()
	}
	good := migratetest.Files(migratetest.State(keyring))
	changed := migratetest.Files(migratetest.State(migratetest.Entry{Key: "core/keyring", Value: "K"}))
	whole := snapshot(good...)
	flipped := bytes.Clone(whole)
	flipped[len(flipped)-6]++ // in the gzip checksum
	head := `{"format":"chord-plugin/1"}` + "\n"
	for _, tc := range []struct {
		name, format string
		content      []byte
		want         string
	}{
		{"not gzip", VaultSnapshot, []byte("[]"), "is not a Raft snapshot, which would be gzip-compressed"},
		{"empty", VaultSnapshot, nil, "source is empty"},
		{"truncated", VaultSnapshot, whole[:len(whole)/2], "truncated"},
		{"truncated in the last bytes", VaultSnapshot, whole[:len(whole)-4], "is truncated"},
		{"gzip checksum", VaultSnapshot, flipped, "gzip: invalid checksum"},
		{"padded", ConsulSnapshot, append(snapshot(consulFiles(keyRecord("a"))...), make([]byte, 512)...), "is damaged or is not a snapshot: gzip: invalid header; copy the original"},
		{"other state", VaultSnapshot, snapshot(good[0], changed[1], good[2]), "is damaged: state.bin has SHA-256"},
		{"other meta", VaultSnapshot, snapshot(migratetest.File{Name: "meta.json", Content: []byte("{}")}, good[1], good[2]), "is damaged: meta.json has SHA-256"},
		{"meta not JSON", VaultSnapshot, snapshot(migratetest.File{Name: "meta.json", Content: []byte("{")}, good[1], good[2]), "meta.json is not valid JSON"},
		{"huge meta", VaultSnapshot, snapshot(migratetest.File{Name: "meta.json", Content: make([]byte, maxSnapshotFile+1)}), "meta.json is larger than 1048576 bytes"},
		{"no sums", VaultSnapshot, snapshot(good[0], good[1]), "has no checksum for meta.json"},
		{"no state", VaultSnapshot, snapshot(good[0], good[2]), "state.bin is missing"},
		{"state twice", VaultSnapshot, snapshot(good[0], good[1], good[1], good[2]), "it contains state.bin twice"},
		{"other file", VaultSnapshot, snapshot(good[0], migratetest.File{Name: "x"}), `unexpected file "x"`},
		{"from Consul", VaultSnapshot, snapshot(migratetest.Files([]byte("\x82\xa9LastIndex"))...), "is a Consul snapshot; use chord-plugin import consul-snapshot"},
		{"state truncated", VaultSnapshot, snapshot(migratetest.Files(migratetest.State(keyring)[:9])...), "entry 1 of state.bin: unexpected EOF; the file is truncated or damaged"},
		{"huge entry", VaultSnapshot, snapshot(migratetest.Files([]byte{0xff, 0xff, 0xff, 0xff, 0x7f})...), "exceed 32 MiB"},
		{"key of a wrong type", VaultSnapshot, snapshot(migratetest.Files([]byte{2, 8, 1})...), "field 1 is not length-delimited"},
		{"no key", VaultSnapshot, snapshot(migratetest.Files([]byte{3, 0x12, 1, 'v'})...), "entry has no key"},
		{"field truncated", VaultSnapshot, snapshot(migratetest.Files([]byte{3, 0x0a, 9, 'v'})...), "entry 1 of state.bin: unexpected EOF"},
		{"not from Vault", VaultSnapshot, snapshot(migratetest.Files(migratetest.State(migratetest.Entry{Key: "a"}))...), `has no key "core/keyring"`},

		{"empty", ConsulExport, nil, "is empty"},
		{"an object", ConsulExport, []byte(head), "is not the output of consul kv export (an array of objects with key, flags and value): expected [ but found {; import the output of chord-plugin export as json"},
		{"numbers", ConsulExport, []byte("[1]"), "is not the output of consul kv export"},
		{"no key", ConsulExport, []byte("[{}]"), "an object has no key"},
		{"no value", ConsulExport, []byte(`[{"key":"a","flags":0}]`), `array of objects with key, flags and value): line 1: key "a" has no value`},
		{"truncated", ConsulExport, []byte(`[{"key":"a","value":"`), "is truncated: unexpected EOF"},
		{"truncated between objects", ConsulExport, []byte(`[{"key":"a","value":""}`), "is truncated: unexpected EOF"},
		{"more", ConsulExport, []byte(`[] []`), "unexpected data after the array"},
		{"not base64", ConsulExport, []byte(`[{"key":"a","value":"?"}]`), "illegal base64"},
		{"lost name", ConsulExport, []byte("[{\"key\":\"a\ufffd\",\"value\":\"\"}]"), "so the original name is lost"},
		{"another code page", ConsulExport, []byte("[\n{\"key\":\"gr\xf6\xdfe\",\"value\":\"\"}]"), "line 2, the first object: invalid UTF-8"},
		{"two namespaces", ConsulExport, []byte(`[{"key":"a","value":"","namespace":"x"},{"key":"b","value":"","namespace":"default"}]`), `key "b" is in partition "default", namespace "default", but the preceding keys are in partition "default", namespace "x"`},
		{"huge", ConsulExport, []byte(`[{"key":"a","value":"` + strings.Repeat("A", 2*maxRecord) + `"}]`), "exceed 32 MiB"},

		{"empty", JSON, nil, "is truncated"},
		{"an array", JSON, []byte("[]\n"), `line 1: expected {, as written by chord-plugin export, but found [; import the output of consul kv export as consul-export`},
		{"another object", JSON, []byte("{}\n"), `line 1: missing header {"format":"chord-plugin/1"}: this is not a JSON export of chord-plugin`},
		{"newer", JSON, []byte(`{"format":"chord-plugin/2"}`), `unsupported format "chord-plugin/2"; this version reads "chord-plugin/1"`},
		{"no trailer", JSON, []byte(head), "is truncated"},
		{"truncated in a line", JSON, []byte(head + `{"key":"a","val`), "line 2: truncated"},
		{"a line lost", JSON, []byte(head + `{"keys":1}`), "the trailer declares 1 keys, but there are 0"},
		{"changed", JSON, []byte(head + `{"keys":0,"sha256":"00"}`), "checksum mismatch: the preceding lines have SHA-256 "},
		{"after the trailer", JSON, []byte(head + `{"keys":0}` + "\n" + `{"keys":0}`), "line 3: unexpected data after the trailer"},
		{"two headers", JSON, []byte(head + head), "line 2: not an entry"},
		{"no value", JSON, []byte(head + `{"key":"a"}`), "line 2: not an entry"},
		{"null", JSON, []byte(head + `{"key":"a","value":null}`), "line 2: not an entry"},
		{"unknown field", JSON, []byte(head + `{"key":"a","value":"","flag":1}`), `unknown field "flag"`},
		{"two objects", JSON, []byte(head + `{"key":"a","value":""}{}`), "more than one object"},
		{"not UTF-8", JSON, []byte(head + "{\"key\":\"\xff\",\"value\":\"\"}"), "line 2: key \"\ufffd\": a string has invalid UTF-8"},
		{"half a surrogate pair", JSON, []byte(head + `{"key":"s\ud800","value":""}`), "an unpaired surrogate"},
		{"negative TTL", JSON, []byte(head + `{"key":"a","value":"","expires":"-1s"}`), `invalid expires "-1s"`},
		{"huge", JSON, []byte(head + strings.Repeat(" ", maxRecord)), "exceed 32 MiB"},
	} {
		t.Run(tc.format+"/"+tc.name, func(t *testing.T) {
			path := writeTemp(t, "source", tc.content)
			_, _, err := readAll(t, tc.format, path)
			require.ErrorContains(t, err, tc.want)
			require.ErrorContains(t, err, path)
		})
	}
	for _, format := range Readable() {
		_, _, err := readAll(t, format, filepath.Join(t.TempDir(), "none"))
		require.ErrorIs(t, err, fs.ErrNotExist, format)
	}
	for _, format := range []string{VaultSnapshot, ConsulExport, ConsulSnapshot, JSON} {
		_, _, err := readAll(t, format, t.TempDir())
		require.ErrorContains(t, err, "is a directory", format)
	}
	_, err := formatOf("etcd")
	require.EqualError(t, err, `unknown format "etcd"`)
}

// TestOnlyRereadable checks that a source that cannot be read twice is rejected without being opened, which
// would block until there is a writer.
func TestOnlyRereadable(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	for _, path := range []string{os.DevNull, pipe} {
		for _, format := range Readable() {
			_, _, err := readAll(t, format, path)
			require.ErrorContains(t, err, path+" is neither a file nor a directory; the source is read twice, so save it to a file first", format)
		}
	}
}

func TestSnapshot(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, migratetest.Pack(&b, migratetest.Files(append(
		migratetest.State(
			migratetest.Entry{Key: "core/keyring", Value: "k\x00\xff"}, migratetest.Entry{Key: "core/lock", Value: "x"},
			migratetest.Entry{Key: "raftchunking/1/2", Value: "x"}, migratetest.Entry{Key: "sys/empty"}),
		// An entry with the value before the key, and with fields from a later version.
		12, 0x12, 1, 'v', 0x18, 1, 0x0a, 1, 'z', 0x22, 2, 1, 2))...))
	entries, leftOut, err := readAll(t, VaultSnapshot, writeTemp(t, "vault.snap", b.Bytes()))
	require.NoError(t, err)
	require.Equal(t, []Entry{{Key: "core/keyring", Value: []byte("k\x00\xff")}, {Key: "sys/empty", Value: []byte{}}, {Key: "z", Value: []byte("v")}}, entries)
	require.Equal(t, []string{"core/lock", "raftchunking/1/2"}, leftOut)
}

// TestSnapshotOfVault reads a file that Vault's libraries wrote: raft-snapshot 1.0.4,
// and StorageEntry of sdk 0.9.2 through gogo's delimited writer.
func TestSnapshotOfVault(t *testing.T) {
	entries, leftOut, err := readAll(t, VaultSnapshot, "testdata/vault.snap")
	require.NoError(t, err)
	require.Empty(t, leftOut)
	require.Equal(t, []Entry{
		{Key: "core/keyring", Value: []byte("ring\x00\x01\xff")}, {Key: "logical/9e6b/a", Value: bytes.Repeat([]byte("v"), 300)}, {Key: "sys/empty", Value: []byte{}},
	}, entries)
}

// TestFileStorageOfVault reads a directory written by Vault's own file storage, from sdk 0.9.2.
func TestFileStorageOfVault(t *testing.T) {
	entries, _, err := readAll(t, VaultFile, "testdata/vault-file")
	require.NoError(t, err)
	require.Equal(t, []Entry{
		{Key: "core/keyring", Value: []byte("ring\x00\x01\xff")}, {Key: "logical/9e6b/a", Value: bytes.Repeat([]byte("v"), 300)}, {Key: "sys/_odd_", Value: []byte("o")}, {Key: "sys/empty", Value: []byte{}},
	}, entries)
}

func vaultFile(value string) *fstest.MapFile {
	return &fstest.MapFile{Data: fmt.Appendf(nil, `{"Value":%q}`+"\n", base64.StdEncoding.EncodeToString([]byte(value)))}
}

// forbidden is a file tree in which one file is unreadable.
type forbidden struct {
	fs.FS
	name string
}

func (f forbidden) Open(name string) (fs.File, error) {
	if name == f.name {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return f.FS.Open(name)
}

func TestVaultFiles(t *testing.T) {
	walk := func(tree fs.FS) (got []Entry, err error) {
		err = walkVault(tree, "/vault/data", func(e *Entry) error {
			got = append(got, *e)
			return nil
		})
		return got, err
	}
	got, err := walk(fstest.MapFS{
		"core/_keyring": vaultFile("k"), "_top": vaultFile(""), "__a": vaultFile("_"), "_dir/_x": vaultFile("v"),
		"sys/_older":    {Data: []byte(`{"Key":"sys/older","Value":"aGk=","SealWrap":false}`)},
		"sys/_null":     {Data: []byte(`{"Value":null}`)},
		"sys/_full":     {}, // left by a full disk
		"sys/_cut.temp": {Data: []byte(`{"Value":"aG`)}, "sys/_none.temp": {}, "sys/_whole.temp": vaultFile("w"),
		// Temporary files of a current Vault, next to keys that end in digits.
		"new/_k": vaultFile("k"), "new/_k3141592653": vaultFile("w"), "new/_k12": vaultFile("k12"), "new/_1700000000": vaultFile("t"),
		"new/_cut2718281828": {Data: []byte(`{"Value":"aG`)}, "new/_zeros2718281828": {Data: make([]byte, 20)},
	})
	require.NoError(t, err)
	require.ElementsMatch(t, []Entry{
		{Key: "core/keyring", Value: []byte("k")}, {Key: "top", Value: []byte{}}, {Key: "_a", Value: []byte("_")}, {Key: "_dir/x", Value: []byte("v")},
		{Key: "sys/older", Value: []byte("hi")}, {Key: "sys/null"}, {Key: "sys/full", skipReason: "empty file, which Vault treats as a missing key"},
		{Key: "sys/cut.temp", skipReason: "an unfinished write by Vault"}, {Key: "sys/none.temp", skipReason: "an unfinished write by Vault"},
		{Key: "sys/whole.temp", Value: []byte("w"), warning: "imported, but may be an unfinished write by Vault"},
		{Key: "new/k", Value: []byte("k")}, {Key: "new/k12", Value: []byte("k12")}, {Key: "new/1700000000", Value: []byte("t")},
		{Key: "new/k3141592653", Value: []byte("w"), warning: "imported, but may be an unfinished write by Vault"},
		{Key: "new/cut2718281828", skipReason: "an unfinished write by Vault"}, {Key: "new/zeros2718281828", skipReason: "an unfinished write by Vault"},
	}, got)

	for _, tc := range []struct {
		want string
		tree fs.FS
	}{
		{"/vault/data/notes is not part of Vault's file storage", fstest.MapFS{"notes": {}}},
		{"/vault/data is a Raft storage directory", fstest.MapFS{"vault.db": {}, "raft/x": {}}},
		{"/vault/data/a/_k: truncated", fstest.MapFS{"a/_k": {Data: []byte(`{"Value":"aGk`)}}},
		{"/vault/data/a/_k: no Value field", fstest.MapFS{"a/_k": {Data: []byte(`{"value":"aGk="}`)}}},
		{"/vault/data/a/_k: the Value field is not base64", fstest.MapFS{"a/_k": {Data: []byte(`{"Value":"?"}`)}}},
		{"/vault/data/a/_k: a key and its value exceed 32 MiB", fstest.MapFS{"a/_k": {Data: bytes.Repeat([]byte(" "), maxRecord+1)}}},
		{"/vault/data/a/_k is not a regular file, and links are not followed", fstest.MapFS{"a/_k": {Mode: fs.ModeSymlink}}},
		{"/vault/data/a/_k: open a/_k: permission denied", forbidden{fstest.MapFS{"a/_k": vaultFile("v")}, "a/_k"}},
		{"/vault/data/a: open a: permission denied", forbidden{fstest.MapFS{"a/_k": vaultFile("v")}, "a"}},
	} {
		_, err := walk(tc.tree)
		require.ErrorContains(t, err, tc.want)
	}
	_, _, err = readAll(t, VaultFile, t.TempDir())
	require.ErrorContains(t, err, `has no key "core/keyring", so it is not the complete storage of a Vault`)
	_, _, err = readAll(t, VaultFile, writeTemp(t, "file", nil))
	require.ErrorContains(t, err, "open the directory of Vault's file storage: ")
}

// TestRoundTrip checks that each writable format reads back what was written.
func TestRoundTrip(t *testing.T) {
	want := []Entry{
		{Key: "a", Value: []byte{}}, {Key: "b\"\\<&>\u2028\u00e9", Value: []byte("\x00\xff\n"), Flags: 1<<64 - 1},
		{Key: "c", Value: bytes.Repeat([]byte("long "), 50_000), Flags: 7, Expires: 90 * time.Second},
	}
	for _, format := range Writable() {
		for n := range len(want) + 1 {
			f, err := formatOf(format)
			require.NoError(t, err)
			var b bytes.Buffer
			w := f.write(&b)
			var expected []Entry
			for _, e := range want[:n] {
				if format == ConsulExport {
					e.Expires = 0
				}
				expected = append(expected, e)
				if len(e.Value) == 0 {
					e.Value = nil
				}
				require.NoError(t, w.put(&e))
			}
			require.NoError(t, w.end())
			got, _, err := readAll(t, format, writeTemp(t, "export", b.Bytes()))
			require.NoError(t, err)
			require.Equal(t, expected, got)
		}
	}
}

// TestConsulByHTTP checks that Consul's response to /v1/kv/?recurse can be imported too.
func TestConsulByHTTP(t *testing.T) {
	entries, _, err := readAll(t, ConsulExport, writeTemp(t, "recurse", []byte(
		`[{"LockIndex":1,"Key":"a","Flags":3,"Value":"aGk=","Session":"s","CreateIndex":4,"ModifyIndex":5},{"LockIndex":0,"Key":"b","Flags":0,"Value":null}]`)))
	require.NoError(t, err)
	require.Equal(t, []Entry{{Key: "a", Value: []byte("hi"), Flags: 3}, {Key: "b", Value: []byte{}}}, entries)
}

// TestHash pins the hash to its definition in the manual.
func TestHash(t *testing.T) {
	h := sha256.New()
	for _, sum := range [][32]byte{
		sha256.Sum256([]byte("\x00\x00\x00\x00\x00\x00\x00\x01" + "\x00\x00\x00\x00\x00\x00\x00\x2a" + "\x00\x00\x00\x02\x54\x0b\xe4\x00" + "a" + "hi")),
		sha256.Sum256([]byte("\x00\x00\x00\x00\x00\x00\x00\x02" + "\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00" + "bb")),
	} {
		h.Write(sum[:])
	}
	d := newDigest()
	d.add((&Entry{Key: "a", Value: []byte("hi"), Flags: 42, Expires: 10 * time.Second}).sum())
	d.add((&Entry{Key: "bb"}).sum())
	require.Equal(t, hex.EncodeToString(h.Sum(nil)), d.text())
}

// FuzzStorageEntry checks that any input yields either a valid entry or an error.
func FuzzStorageEntry(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add([]byte{0x0a, 1, 'k', 0x12, 1, 'v', 0x18, 1})
	f.Add([]byte{0x0a, 0xff})
	f.Fuzz(func(t *testing.T, message []byte) {
		if e, err := decodeStorageEntry(message); err == nil && (e.Key == "" || len(e.Key)+len(e.Value) > len(message)) {
			t.Fatalf("%q has key %q and value %q", message, e.Key, e.Value)
		}
	})
}

// TestCallbackErrorIsReturned checks that an error from the callback stops the reading and is returned
// unchanged.
func TestCallbackErrorIsReturned(t *testing.T) {
	stop := errors.New("enough")
	var b bytes.Buffer
	require.NoError(t, migratetest.Pack(&b, migratetest.Files(migratetest.State(migratetest.Entry{Key: "a"}))...))
	for format, path := range map[string]string{
		VaultFile:     "testdata/vault-file",
		VaultSnapshot: writeTemp(t, "snap", b.Bytes()),
		ConsulExport:  writeTemp(t, "consul", []byte(`[{"key":"a","value":""}]`)),
		JSON:          writeTemp(t, "json", []byte("{\"format\":\"chord-plugin/1\"}\n{\"key\":\"a\",\"value\":\"\"}\n")),
	} {
		f, err := formatOf(format)
		require.NoError(t, err)
		require.Equal(t, stop, f.read(input{path: path}, func(*Entry) error { return stop }), format)
	}
}
