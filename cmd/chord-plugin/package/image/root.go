package main

import (
	"archive/tar"
	"compress/gzip"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	// user is the ID of the image's user and group.
	user = 65532

	binary    = "usr/bin/chord-plugin"
	volume    = "var/lib/chord-plugin"
	docs      = "usr/share/doc/chord-plugin/"
	rootsFile = "etc/ssl/certs/ca-certificates.crt"
)

const rootsNotice = "/" + rootsFile + ` holds the root certificates of Mozilla's NSS, taken from
the Go module golang.org/x/crypto/x509roots/fallback. NSS is distributed under the Mozilla Public
License 2.0: https://mozilla.org/MPL/2.0/
`

// readRoot returns the image's file system, without the volume. The binary, the licenses and the time come
// from the release archive at path.
func readRoot(path string) (tree, error) {
	root := tree{files: map[string]file{
		"etc/passwd":       {mode: 0o644, content: fmt.Appendf(nil, "root:x:0:0::/:\nchord-plugin:x:%d:%d::/nonexistent:\n", user, user)},
		"etc/group":        {mode: 0o644, content: fmt.Appendf(nil, "root:x:0:\nchord-plugin:x:%d:\n", user)},
		"tmp/":             {mode: 0o1777},
		"var/lib/":         {mode: 0o755},
		rootsFile:          {mode: 0o644, content: publicRoots()},
		docs + "CA-NOTICE": {mode: 0o644, content: []byte(rootsNotice)},
	}}
	f, err := os.Open(path)
	if err != nil {
		return root, err
	}
	defer f.Close() // read-only
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		return root, fmt.Errorf("%s: %w", path, err)
	}
	archive := tar.NewReader(unpacked)
	for missing := []string{binary, docs + "LICENSE", docs + "THIRD-PARTY-NOTICES"}; len(missing) > 0; {
		header, err := archive.Next()
		if err != nil {
			return root, fmt.Errorf("%s: look for %s: %w", path, missing[0], err)
		}
		_, name, _ := strings.Cut(header.Name, "/")
		if i := slices.Index(missing, name); i >= 0 {
			content, err := io.ReadAll(archive)
			if err != nil {
				return root, fmt.Errorf("%s: %w", path, err)
			}
			root.files[name], root.modified = file{content: content, mode: header.Mode}, header.ModTime.UTC()
			missing = slices.Delete(missing, i, i+1)
		}
	}
	return root, nil
}

// publicRoots returns the public CAs in PEM. It omits those that are trusted only with constraints, which PEM
// cannot express.
func publicRoots() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}
