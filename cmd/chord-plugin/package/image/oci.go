package main

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// newImage returns an image of one layer. ../Containerfile has the same settings.
func newImage(root tree, arch, version string) (v1.Image, error) {
	root.files = maps.Clone(root.files)
	root.files[volume+"/"] = file{mode: 0o700, owner: user} // A new volume inherits this owner.
	var packed bytes.Buffer
	if err := root.write(&packed); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed.Bytes())), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: root.modified}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{
		OS: "linux", Architecture: arch, Created: created, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			User:         fmt.Sprintf("%d:%d", user, user),
			Entrypoint:   []string{"/" + binary},
			Cmd:          []string{"agent"},
			Env:          []string{"PATH=/usr/bin", "CHORD_DATA_DIR=/" + volume},
			Volumes:      map[string]struct{}{"/" + volume: {}},
			ExposedPorts: map[string]struct{}{"7946/tcp": {}, "7946/udp": {}, "7947/tcp": {}, "8500/tcp": {}},
			Labels:       map[string]string{"org.opencontainers.image.title": "chord-plugin", "org.opencontainers.image.version": version},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
}

// writeOCIArchive writes a tar archive of an OCI layout, whose only entry is index under the given tag.
func writeOCIArchive(path, tag string, index v1.ImageIndex) error {
	dir, err := os.MkdirTemp("", "chord-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tagged := mutate.IndexAddendum{Add: index, Descriptor: v1.Descriptor{Annotations: map[string]string{"org.opencontainers.image.ref.name": tag}}}
	if _, err := layout.Write(dir, mutate.AppendManifests(empty.Index, tagged)); err != nil {
		return err
	}
	archive, files := tree{files: map[string]file{}}, os.DirFS(dir)
	err = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		archive.files[name] = file{content: content, mode: 0o644}
		return err
	})
	if err != nil {
		return err
	}
	return archive.save(path)
}
