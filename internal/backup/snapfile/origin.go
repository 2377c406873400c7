package snapfile

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
)

// Origin is the product that wrote a snapshot. Their archives have the same layout, and differ in the
// encoding of state.bin.
type Origin int

// The origins.
const (
	Unknown Origin = iota
	Chord
	Consul
	Vault
	// Encrypted is a file in the age format, whose origin cannot be told.
	Encrypted
)

// Advice describes a snapshot of this origin, and names the command that reads it.
func (o Origin) Advice() string {
	switch o {
	case Chord:
		return "a chord-plugin snapshot; use chord-plugin snapshot restore"
	case Consul:
		return "a Consul snapshot; use chord-plugin import consul-snapshot"
	case Vault:
		return "a Vault or OpenBao snapshot; use chord-plugin import vault-raft-snapshot"
	case Encrypted:
		return "encrypted with age; give the private key to a chord-plugin snapshot command with -identity, or decrypt it with age -d"
	}
	return "not a known kind of snapshot"
}

// foreignError is the error for another product's snapshot.
type foreignError struct{ origin Origin }

func (e foreignError) Error() string { return "this is " + e.origin.Advice() }

// Identify returns the origin of a snapshot. It reads only the beginning, and verifies nothing.
func Identify(r io.Reader) Origin {
	in := bufio.NewReader(r)
	if IsEncrypted(in) {
		return Encrypted
	}
	unpacked, err := gzip.NewReader(in)
	if err != nil {
		return Unknown
	}
	archive := tar.NewReader(io.LimitReader(unpacked, maxOverhead))
	if head, err := archive.Next(); err != nil || head.Name != metaFile {
		return Unknown
	}
	return originOfNext(archive)
}

// IsEncrypted reports whether the input is in the age format, binary or armored. It consumes nothing.
func IsEncrypted(in *bufio.Reader) bool {
	head, _ := in.Peek(32) // a shorter input is reported by its reader
	return bytes.HasPrefix(head, []byte("age-encryption.org/")) || bytes.HasPrefix(head, []byte("-----BEGIN AGE ENCRYPTED"))
}

// originOfNext returns the origin that the archive's next file indicates, if that is state.bin.
func originOfNext(archive *tar.Reader) Origin {
	if head, err := archive.Next(); err != nil || head.Name != stateFile {
		return Unknown
	}
	state, _ := io.ReadAll(io.LimitReader(archive, 32)) // a truncated file may still be recognized
	_, width := binary.Uvarint(state)
	switch {
	case bytes.HasPrefix(state, []byte(`{"format":"chord-plugin/`)):
		return Chord
	case len(state) > 0 && state[0]&0xf0 == 0x80 && bytes.HasPrefix(state[1:], []byte("\xa9LastIndex")): // a msgpack map
		return Consul
	case width > 0 && width < len(state) && state[width] == 0x0a: // a length, and then protobuf field 1
		return Vault
	}
	return Unknown
}
