// Package golden holds data directories that earlier releases wrote, for backward compatibility tests.
package golden

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// A Release is an earlier version, with the data directories that the members a, b and c of one ring left
// when they were killed. The script "make" in this directory generated them.
type Release struct {
	Version string
	// Level is the ring's level, and the format of the directories.
	Level int
	// Session is the ID of the session that holds the key "lock".
	Session string
	// Zones are the zones of a, b and c, or nil if the release has none.
	Zones []string
	// Cursor is a cursor of the change feed for the prefix "deleted/", from before its keys were written. It
	// is empty if the release has no feed.
	Cursor string
}

// All lists the releases, oldest first.
var All = []Release{
	{Version: "0.1.0", Level: 1, Session: "13600d30-2e04-45aa-b44c-f1762be2efa8"},
	{Version: "0.2.0", Level: 2, Session: "a88af7e3-dede-48a0-a6fe-d7a42e9df950"},
	{
		Version: "0.3.0", Level: 3, Session: "b8022eed-b8d0-4f8e-ba4e-a3044a6e0d1e", Zones: []string{"zone-a", "zone-b", "zone-c"},
		Cursor: "rAfc1vhxkh1GjR_YRIMH1h9EBxiXjpQADH7MTGQu9RnjrwV4pGesgd4KAgICAIAMBAD1goN18xYxQ_pJ8dutkcgyCgICAgCADAQDUIyOObTlK4jnfTjxy_JEbgYCAgIAgAwEAAAAA3_1wnSs",
	},
	{
		Version: "0.4.0", Level: 4, Session: "f0532d27-ee56-46d4-8339-9625b76f6994", Zones: []string{"zone-a", "zone-b", "zone-c"},
		Cursor: "rAREWidAq-6MDR_YRIMH1h9EBlxuSzAADQSup7VotabCnQBPIXInV-oKAgICAIAMBAJWk4ip2V2LrVEi8LtQgKAOCgICAgCADAQDKRugpY6BJx4yCOOS9My-HgoCAgIAgAwEAAAAAAEEvSQA",
	},
	{
		Version: "0.5.0", Level: 4, Session: "984be3bc-b9ab-441b-94fc-86271fb4eb62", Zones: []string{"zone-a", "zone-b", "zone-c"},
		Cursor: "rATRO99-wbxGUR_YRIMH1h9EBUu5DHwADLK94-2F-OmQat4Dha_-dY4KAgICAIAMBAPUIgJaqi0X4CQ0hhjKB4oSCgICAgCADAQD3CkjJ4GDyvlRrP54ir_6pgoCAgIAgAwEAAAAAAOEhm0o",
	},
	{
		Version: "0.6.0", Level: 5, Session: "3d25d2c9-d545-470c-8235-504f95dc3021", Zones: []string{"zone-a", "zone-b", "zone-c"},
		Cursor: "rAWdSY9LiWiu6R_YRIMH1h9EBQELYgwADLBVjvE5xRFkvj_ipzep00YKAgICAIAMBAIV4DHS8LITrzizRQ_6ey5-CgICAgCADAQDz3pbRdsb9dB9Aoztz4ofKgoCAgIAgAwEAAAAA0rd_p40",
	},
}

//go:embed *.tar.gz
var archives embed.FS

// Unpack writes the data directories a, b and c into dir.
func (rel Release) Unpack(dir string) error {
	directories, err := archives.ReadFile(rel.Version + ".tar.gz")
	if err != nil {
		return err
	}
	z, err := gzip.NewReader(bytes.NewReader(directories))
	if err != nil {
		return err
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else {
			var b []byte
			if b, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, b, 0o600)
			}
		}
		if err != nil {
			return err
		}
	}
}
