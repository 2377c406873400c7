package main

import (
	"archive/tar"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// A tree is the content of a tar archive.
type tree struct {
	// files has the entries by path. That of a directory ends with a slash.
	files    map[string]file
	modified time.Time
}

type file struct {
	content []byte
	mode    int64
	owner   int
}

// write writes the archive in a fixed order. It adds the parent directories, owned by root.
func (t tree) write(w io.Writer) error {
	all := map[string]file{}
	for name := range t.files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[dir+"/"] = file{mode: 0o755}
		}
	}
	maps.Copy(all, t.files)
	archive := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.content)), ModTime: t.modified}
		if strings.HasSuffix(name, "/") {
			header.Typeflag = tar.TypeDir
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.content); err != nil {
			return err
		}
	}
	return archive.Close()
}

// save writes the archive to a file.
func (t tree) save(name string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(t.write(f), f.Close())
}
