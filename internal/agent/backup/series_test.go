package backup

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

type emptyCut struct{}

func (emptyCut) At() time.Time { return time.Now() }

func (emptyCut) Each(string, bool, func(*backend.InstantEntry) error) error { return nil }

func snapshotOf(t *testing.T, ring string) *bytes.Buffer {
	var b bytes.Buffer
	require.NoError(t, (&snapfile.Source{Instance: emptyCut{}, Info: snapfile.Info{RingID: ring, Agent: "test"}}).Write(&b))
	return &b
}

func newKeys(t *testing.T) (recipients Recipients, ids Identities) {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	require.NoError(t, recipients.Add(key.Recipient().String()+"\n"))
	ids, err = ReadIdentities(strings.NewReader("\ufeff# a comment\r\n " + key.String() + " \r\n"))
	require.NoError(t, err)
	return recipients, ids
}

func namesIn(t *testing.T, d *Directory) (names []string) {
	files, err := os.ReadDir(d.path)
	require.NoError(t, err)
	for _, f := range files {
		names = append(names, f.Name())
	}
	return names
}

func TestSeriesPrunesOnlyItsRing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := NewDirectory(t.TempDir())
		recipients, _ := newKeys(t)
		saveTwice := func(ring string, recipients Recipients) {
			s := Series{Store: dir, Name: "ring.snap", Keep: 1, Recipients: recipients, Source: func(ctx context.Context, use func(context.Context, io.Reader) error) error {
				return use(ctx, snapshotOf(t, ring))
			}}
			for range 2 {
				<-time.After(time.Hour)
				saved, err := s.Save(t.Context())
				require.NoError(t, err)
				require.NoError(t, saved.PruneError)
			}
		}
		saveTwice("lost", nil)
		saveTwice("secret", recipients)
		saveTwice("new", nil)
		others := []string{"ring-20000101T020000Z.snap", "ring-secret-20000101T040000Z.snap.age"}
		require.ElementsMatch(t, append(others, "ring-20000101T060000Z.snap"), namesIn(t, dir))
		saveTwice("new", recipients)
		require.ElementsMatch(t, append(others, "ring-new-20000101T080000Z.snap.age"), namesIn(t, dir))
	})
}

// corrupting is a store that appends a byte to each file.
type corrupting struct{ Store }

func (c corrupting) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	return c.Store.Put(ctx, name, overwrite, write, func(r io.Reader) error { return check(io.MultiReader(r, strings.NewReader("x"))) })
}

func TestPutLeavesNoBadFile(t *testing.T) {
	dir := NewDirectory(t.TempDir())
	recipients, _ := newKeys(t)
	whole := snapshotOf(t, "r")
	_, err := Put(t.Context(), dir, "f", false, bytes.NewReader(whole.Bytes()[:whole.Len()-1]), recipients)
	require.ErrorIs(t, err, snapfile.ErrDamaged)
	_, err = Put(t.Context(), corrupting{dir}, "f", false, whole, recipients)
	require.ErrorIs(t, err, ErrMismatch)
	require.Empty(t, namesIn(t, dir))
}

func TestDirectoryNoticesALostVolume(t *testing.T) {
	dir := NewDirectory(t.TempDir())
	require.NoError(t, dir.Probe(t.Context()))
	dir.mount += "/volume" // as if it had been on a file system below its present one
	_, err := Put(t.Context(), dir, "f", false, snapshotOf(t, "r"), nil)
	require.ErrorContains(t, err, "no longer mounted")
	require.NoError(t, os.Remove(dir.path))
	_, err = Put(t.Context(), dir, "f", false, snapshotOf(t, "r"), nil)
	require.ErrorContains(t, err, "has disappeared")
}

func TestDecrypt(t *testing.T) {
	recipients, right := newKeys(t)
	_, wrong := newKeys(t)
	var file bytes.Buffer
	_, err := Copy(&file, snapshotOf(t, "r"), recipients)
	require.NoError(t, err)
	read := func(ids Identities, file []byte) error {
		_, err := snapfile.Read(ids.Decrypt(bytes.NewReader(file)), nil, nil)
		return err
	}
	require.NoError(t, read(right, file.Bytes()))
	require.NoError(t, read(right, snapshotOf(t, "r").Bytes()))
	require.ErrorIs(t, read(right, file.Bytes()[:file.Len()-1]), snapfile.ErrDamaged)
	require.Equal(t, snapfile.ErrWrongKey, read(wrong, file.Bytes()))
	require.ErrorContains(t, read(nil, file.Bytes()), "with -identity")
}
