// Package bundle is the file that chord-plugin init writes for a machine, and that chord-plugin setup installs. It is a
// gzipped tar archive, so that an operator can inspect it.
package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// The directories of a machine. The package uses the same ones.
const (
	ConfigDir = "/etc/chord-plugin"
	DataDir   = "/var/lib/chord-plugin"
	BackupDir = "/var/backups/chord-plugin"
	SocketDir = "/run/chord-plugin"
)

// The files of a bundle, which belong in ConfigDir. Only BucketEnv and BucketCA are optional.
const (
	Config    = "agent.hcl"
	CA        = "chord-ca.pem"
	Cert      = "node.pem"
	Key       = "node-key.pem"
	BucketEnv = "bucket.env"
	BucketCA  = "bucket-ca.pem"
)

// Record is the file in ConfigDir in which setup keeps the Manifest of the installed bundle.
const Record = "setup.json"

var (
	requiredFiles = []string{Config, CA, Cert, Key}
	optionalFiles = []string{BucketEnv, BucketCA}
)

const (
	manifestName = "bundle.json"
	// Format 2 has added BucketCA and Manifest.NAT. A bundle with neither keeps format 1, which 0.6.0 can install.
	firstFormat, format = 1, 2
	// MaxSize bounds a bundle in bytes, both packed and unpacked. Most of a large one is the CA's revocation list.
	MaxSize = 1 << 20
)

// A Manifest says which machine of which ring a bundle is for.
type Manifest struct {
	// RingID tells apart two rings of the same name. It is not the ID that the members choose when they bootstrap.
	RingID   string `json:"id"`
	RingName string `json:"ring_name"`
	Machine  string `json:"machine"`
	// Address is the machine's IP address or host name.
	Address string `json:"address"`
	// Host is the name of a Host, or empty.
	Host    string    `json:"for,omitempty"`
	Created time.Time `json:"created"`
	// NAT is set if the machine itself does not have Address.
	NAT bool `json:"nat,omitempty"`
	// History is nil in a bundle from before 0.7.0.
	History History `json:"history,omitempty"`
}

type versionedManifest struct {
	Format int `json:"format"`
	Manifest
}

// A Bundle has everything that one machine needs, including secrets.
type Bundle struct {
	Manifest
	Files map[string][]byte
}

// Encode returns the bundle's file.
func (b *Bundle) Encode() ([]byte, error) {
	needed := firstFormat
	if b.NAT || b.Files[BucketCA] != nil {
		needed = format
	}
	manifest, err := json.MarshalIndent(versionedManifest{needed, b.Manifest}, "", "  ")
	if err != nil {
		return nil, err
	}
	files := maps.Clone(b.Files)
	files[manifestName] = append(manifest, '\n')

	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	archive := tar.NewWriter(zipped)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(files[name])), ModTime: b.Created.Truncate(time.Second)}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(archive.Close(), zipped.Close()); err != nil {
		return nil, err
	}
	return packed.Bytes(), nil
}

// Decode reads a bundle's file. Its errors quote none of the files in it.
func Decode(r io.Reader) (*Bundle, error) {
	files, err := unpack(r)
	if err != nil {
		return nil, fmt.Errorf("this is not a bundle, or it is damaged (%w); "+
			"copy the file that chord-plugin init wrote for this machine again", err)
	}
	var manifest versionedManifest
	if json.Unmarshal(files[manifestName], &manifest) != nil {
		return nil, fmt.Errorf("this archive has no valid %s; give a file that chord-plugin init wrote", manifestName)
	}
	if manifest.Format > format {
		return nil, errors.New("a later version of chord-plugin wrote this bundle; upgrade this machine first")
	}
	delete(files, manifestName)
	b := &Bundle{manifest.Manifest, files}
	if err := b.check(); err != nil {
		return nil, fmt.Errorf("the bundle has been changed: %w; create it again with chord-plugin init", err)
	}
	return b, nil
}

// unpack returns the files of an archive by name.
func unpack(r io.Reader) (map[string][]byte, error) {
	zipped, err := gzip.NewReader(io.LimitReader(r, MaxSize))
	if err != nil {
		return nil, err
	}
	// The checksum is verified only at the end, which the tar reader does not reach.
	plain, err := io.ReadAll(io.LimitReader(zipped, MaxSize+1))
	if err != nil {
		return nil, err
	}
	if len(plain) > MaxSize {
		return nil, fmt.Errorf("it has more than %d bytes", MaxSize)
	}
	files := map[string][]byte{}
	for archive := tar.NewReader(bytes.NewReader(plain)); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		if header.Typeflag != tar.TypeReg || header.Size > int64(len(plain)) || len(files) > len(requiredFiles)+len(optionalFiles) {
			return nil, fmt.Errorf("unexpected entry %q", header.Name)
		}
		files[header.Name], err = io.ReadAll(archive)
		if err != nil {
			return nil, err
		}
	}
}

func (b *Bundle) check() error {
	if b.RingID == "" || b.Machine == "" || b.Address == "" {
		return errors.New("it names no ring or no machine")
	}
	if _, known := Hosts[b.Host]; !known && b.Host != "" {
		return fmt.Errorf("it is for the unknown server %q", b.Host)
	}
	for _, name := range requiredFiles {
		if len(b.Files[name]) == 0 {
			return fmt.Errorf("it lacks %s", name)
		}
	}
	for name := range b.Files {
		if !slices.Contains(optionalFiles, name) && !slices.Contains(requiredFiles, name) {
			return fmt.Errorf("it has the unknown file %q", name)
		}
	}
	return nil
}
