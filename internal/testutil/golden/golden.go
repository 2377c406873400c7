// Package golden holds the data that earlier releases have stored, for the tests that it still opens. The script "make"
// in this directory generates the archives with the binaries of those releases. Their keys and tokens protect nothing.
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
	"slices"
)

// A Release is an earlier version. Its fields describe the ring that Unpack writes.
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
	{
		Version: "0.7.0", Level: 5, Session: "4c8ab684-d427-427f-9e05-837815f89df8", Zones: []string{"zone-a", "zone-b", "zone-c"},
		Cursor: "rAU4upnXeHx0PR_YRIMH1h9EBeb60_QADNnjyLeaLBf4BmC1ch9q154KAgICAIAMBAFOcPQ3NmnTO1yh-ensMHZqCgICAgCADAQDdxfw5pllSPeWjyJgq6dPpgYCAgIAgAwEAAAAAAE5wwBA",
	},
}

// Since returns the releases from a version on, which must be in All.
func Since(version string) []Release {
	return All[slices.IndexFunc(All, func(rel Release) bool { return rel.Version == version }):]
}

// IsSince reports whether the release is the given one, or a later one.
func (rel Release) IsSince(version string) bool {
	return len(Since(rel.Version)) <= len(Since(version))
}

//go:embed *.tar.gz
var archives embed.FS

// Unpack writes into dir the data directories that the members a, b and c of one ring left when they were killed.
func (rel Release) Unpack(dir string) error { return rel.unpack("ring", dir) }

// UnpackBackups writes into dir what a ring of one with ACLs has left, from 0.2.0 on:
//
//	a/          its data directory. That of 0.7.0 has a host's journal, which holds the text "a deleted secret".
//	NAME.token  the ACL tokens operator, app and revoked, and from 0.3.0 on web, which has a role
//	ring.snap   a snapshot of its last state
//	scheduled/  from 0.3.0 on, the scheduled snapshot of its first state, and from 0.6.0 on the increments since then
//	backup.key  from 0.6.0 on, the key to which those files are encrypted
//	midway      a time between the first and the last state
func (rel Release) UnpackBackups(dir string) error { return rel.unpack("backups", dir) }

// UnpackInit writes two directories of chord-plugin init into dir, from 0.6.0 on. Both have bundles for the machines a, b
// and c at 10.0.0.1 to 10.0.0.3. The ring "plain" has the defaults, and the ring "bucket" has zones, a bucket with
// credentials, and from 0.7.0 on NAT and a retention. Their certificates expire, so a test must set its clock.
func (rel Release) UnpackInit(dir string) error { return rel.unpack("init", dir) }

func (rel Release) unpack(kind, dir string) error {
	packed, err := archives.ReadFile(rel.Version + "-" + kind + ".tar.gz")
	if err != nil {
		return err
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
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
