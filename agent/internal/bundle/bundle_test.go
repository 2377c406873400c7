package bundle

import (
	"bytes"
	"compress/gzip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const secret = "the secret"

func example() *Bundle {
	return &Bundle{
		Manifest{RingID: "id", RingName: "prod", Machine: "a", Address: "10.0.0.1", Host: "vault", Created: time.Unix(1e9, 5).UTC()},
		map[string][]byte{Config: []byte(secret), CA: []byte("ca"), Cert: []byte("cert"), Key: []byte(secret)},
	}
}

func encode(t testing.TB, b *Bundle) []byte {
	packed, err := b.Encode()
	require.NoError(t, err)
	return packed
}

// Whatever happens to one byte on the way, the result is the same bundle or an error.
func TestDamageIsNoticed(t *testing.T) {
	packed := encode(t, example())
	got, err := Decode(bytes.NewReader(packed))
	require.NoError(t, err)
	require.Equal(t, example(), got)
	for i := range packed {
		_, err := Decode(bytes.NewReader(packed[:i]))
		require.ErrorContains(t, err, "damaged", "cut at %d", i)

		changed := bytes.Clone(packed)
		changed[i] ^= 0x10
		if got, err := Decode(bytes.NewReader(changed)); err == nil {
			require.Equal(t, example(), got, "changed at %d", i)
		}
	}
}

func TestRefusals(t *testing.T) {
	for want, change := range map[string]func(*Bundle){
		"lacks node-key.pem":       func(b *Bundle) { delete(b.Files, Key) },
		`unknown file "../passwd"`: func(b *Bundle) { b.Files["../passwd"] = nil },
		`unknown server "../ssh"`:  func(b *Bundle) { b.Host = "../ssh" },
		"names no ring":            func(b *Bundle) { b.RingID = "" },
		"more than 1048576 bytes":  func(b *Bundle) { b.Files[CA] = make([]byte, MaxSize) },
	} {
		b := example()
		change(b)
		_, err := Decode(bytes.NewReader(encode(t, b)))
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), secret)
	}
	_, err := Decode(strings.NewReader(secret))
	require.ErrorContains(t, err, "not a bundle")
}

// The input is the archive, because few changes of a compressed one would pass the checksum.
func FuzzDecode(f *testing.F) {
	var plain bytes.Buffer
	unzipped, err := gzip.NewReader(bytes.NewReader(encode(f, example())))
	require.NoError(f, err)
	_, err = plain.ReadFrom(unzipped)
	require.NoError(f, err)
	f.Add(plain.Bytes())
	f.Add(bytes.Replace(plain.Bytes(), []byte(`"format": 1`), []byte(`"format": 2`), 1))
	f.Fuzz(func(t *testing.T, archive []byte) {
		var packed bytes.Buffer
		zipped := gzip.NewWriter(&packed)
		_, _ = zipped.Write(archive) // A buffer does not fail.
		require.NoError(t, zipped.Close())
		b, err := Decode(&packed)
		if err != nil {
			return
		}
		again, err := Decode(bytes.NewReader(encode(t, b)))
		require.NoError(t, err)
		require.Equal(t, b.Files, again.Files)
	})
}
