// Package ringdir keeps the directory in which chord-plugin init describes a ring. It has the ring's secrets, a bundle
// for each machine, and what the other commands need to call the ring from a workstation.
package ringdir

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
)

// The files of a directory, apart from the bundles.
const (
	RingFile       = "chord-ring.json"
	CAFile         = "chord-ca.pem"
	CAKeyFile      = "chord-ca-key.pem"
	CallersFile    = "chord-ca-callers.pem"
	GossipKeyFile  = "gossip.key"
	TokenFile      = "operator.token"
	BackupKeyFile  = "backup.key"
	BucketEnvFile  = "bucket.env"
	BucketCAFile   = "bucket-ca.pem"
	HistoryFile    = "chord-history.json"
	PrometheusFile = "prometheus.yml"
	AlertsFile     = "chord-alerts.yml"
	IgnoreFile     = ".gitignore"
	// IssuedDir has a copy of each certificate, which revoking it needs.
	IssuedDir = "certificates"
)

// Format 2 has added Ring.Retention and Ring.NAT. A directory with neither keeps format 1, which 0.6.0 can read.
const (
	firstFormat = 1
	format      = 2
)

// A Ring is the content of RingFile. It has no secrets.
type Ring struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Name   string `json:"ring_name"`
	// Host is a key of bundle.Hosts, or empty.
	Host   string `json:"for,omitempty"`
	Bucket string `json:"bucket,omitempty"`
	// Recipient is the public key of BackupKeyFile, which may be kept elsewhere.
	Recipient string `json:"snapshot_recipient,omitempty"`
	// Retention is nil if the agents use their defaults.
	Retention *Retention `json:"retention,omitempty"`
	// NAT is set if the machines do not themselves have the addresses at which the others reach them.
	NAT      bool      `json:"nat,omitempty"`
	Machines []Machine `json:"machines"`
	// Former has the machines that were dropped, so that a repeated command can be told from a mistyped one.
	Former []Machine `json:"former_machines,omitempty"`
}

// A Retention has the settings snapshot_keep and snapshot_keep_days.
type Retention struct {
	Keep     int `json:"keep"`
	KeepDays int `json:"keep_days"`
}

// Read returns the ring of a directory. The error matches fs.ErrNotExist if there is none.
func Read(dir string) (*Ring, error) {
	path := filepath.Join(dir, RingFile)
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	var r Ring
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields() // The next write would drop a misspelled one.
	err = decoder.Decode(&r)
	if r.Format > format {
		return nil, fmt.Errorf("a later version of chord-plugin wrote %s; upgrade this one", path)
	}
	if err == nil {
		err = r.check()
	}
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; correct it, or restore it from your backup", path, err)
	}
	return &r, nil
}

func (r *Ring) write(dir string) error {
	r.Format = firstFormat
	if r.Retention != nil || r.NAT {
		r.Format = format
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return save(filepath.Join(dir, RingFile), append(text, '\n'), public)
}

// The modes of files without and with secrets.
const (
	public  os.FileMode = 0o644
	private os.FileMode = 0o600
	// readableByAll is the permission that no secret may have. A team may share the directory through its group.
	readableByAll os.FileMode = 0o004
)

// save replaces a file atomically, unless it already has that content.
func save(path string, text []byte, mode os.FileMode) error {
	if old, err := readFile(path); err == nil && string(old) == string(text) {
		return nil
	}
	write := func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	}
	return atomicfile.Save(path, true, write, func(temporary string) error { return os.Chmod(temporary, mode) })
}
