package command

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// With -dir -, the tls commands read their directory as a tar archive from standard input, and write the
// files that they create or change as another to standard output.

// messages returns the stream for the command's messages.
func (m *certCommand) messages() io.Writer {
	if m.dir == standardStream {
		return m.stderr
	}
	return m.stdout
}

// readArchivedCA reads the archive on standard input, and returns the CA in it.
func (m *certCommand) readArchivedCA() (*pki.Authority, error) {
	packed, err := m.readStdin("-dir")
	if err != nil {
		return nil, err
	}
	m.archived = map[string][]byte{}
	room := int64(len(packed)) // Only sparse files can be larger than the archive.
	for archive := tar.NewReader(bytes.NewReader(packed)); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && header.Size <= room {
			room -= header.Size
			m.archived[path.Clean(header.Name)], err = io.ReadAll(archive)
		}
		if err != nil {
			return nil, usagef("-dir: standard input is not an uncompressed tar archive: %w; create one with tar c %s %s", err, caFile, caKeyFile)
		}
	}
	cert, certErr := m.archivedFile("the CA", caFile)
	key, keyErr := m.archivedFile("the CA's key", caKeyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	return agent.ReadAuthority(cert, key)
}

func (m *certCommand) archivedFile(label, name string) (agent.PEMFile, error) {
	text, ok := m.archived[path.Clean(name)]
	if !ok {
		return agent.PEMFile{}, fmt.Errorf("%s: the archive on standard input has no file %q", label, name)
	}
	return agent.PEMFile{Label: label, Path: name, Text: text}, nil
}

// writeArchive writes an archive of files to standard output.
func (m *certCommand) writeArchive(files map[string][]byte) error {
	if err := m.checkBinaryOutput(); err != nil {
		return err
	}
	archive := tar.NewWriter(m.stdout)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(files[name])), ModTime: time.Now().Truncate(time.Second)}
		if strings.HasSuffix(name, "-key.pem") {
			header.Mode = 0o600
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return err
		}
	}
	return archive.Close()
}
