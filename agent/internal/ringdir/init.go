package ringdir

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

const (
	certificateLife = 365 * 24 * time.Hour
	// renewalPeriod is how long before its expiry a certificate is renewed unasked. It includes the time in which status warns.
	renewalPeriod = 30 * 24 * time.Hour
)

// A Result says what Init has done.
type Result struct {
	Ring *Ring
	// Created is set for a new ring.
	Created bool
	// Moved has the machines with a new address.
	Added, Dropped, Moved []Machine
	// Bundles has one entry for each machine of the ring.
	Bundles []BundleState
	// BackupKeyFits is set if BackupKeyFile has the key to which the bundles encrypt.
	BackupKeyFits bool
	Warnings      []string
}

func (res *Result) warn(format string, args ...any) {
	res.Warnings = append(res.Warnings, fmt.Sprintf(format, args...))
}

// A BundleState describes a machine's bundle after Init.
type BundleState struct {
	Machine
	// Written is set unless the bundle was already up to date.
	Written bool
	Expires time.Time
}

// Init creates or changes the ring of a directory, and brings its bundles up to date. It changes nothing if it refuses
// the request. After any other failure, repeating it completes the work.
func Init(dir string, req Request) (*Result, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()                                 // read-only
	_ = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX) // Not every file system has such locks.

	res := &Result{}
	s, history, err := res.prepare(dir, req)
	if err != nil {
		return nil, err
	}
	if err := res.saveRing(dir, s); err != nil {
		if res.Created {
			discardNew(dir)
		}
		return nil, err
	}
	// Saved any earlier, the history would take a file that could not be written for one that has gone back.
	if err := saveHistory(dir, history); err != nil {
		return nil, err
	}
	for _, m := range res.Ring.Machines {
		state, err := res.Ring.writeBundle(dir, s, history, m, req.Renew)
		if err != nil {
			return nil, err
		}
		res.Bundles = append(res.Bundles, state)
	}
	exposed, err := res.Ring.protect(dir)
	if exposed != nil {
		res.warn("every user could read %s, which is private now", strings.Join(exposed, ", "))
	}
	return res, errors.Join(err, res.writeCallersFiles(dir, s))
}

// prepare decides everything, and writes nothing.
func (res *Result) prepare(dir string, req Request) (s *secrets, history bundle.History, err error) {
	if err := res.findRing(dir, req); err != nil {
		return nil, nil, err
	}
	if err := res.apply(req); err != nil {
		return nil, nil, err
	}
	s, history, err = res.findSecrets(dir, req.Recover)
	if err == nil {
		err = res.settleBucket(dir, s, req.BucketEnv)
	}
	if err == nil {
		err = res.settleBackupKey(dir, s, req.RotateBackupKey)
	}
	if err == nil {
		err = res.Ring.extendHistory(history, s, req)
	}
	return s, history, err
}

func (res *Result) findRing(dir string, req Request) (err error) {
	res.Ring, err = Read(dir)
	res.Created = errors.Is(err, fs.ErrNotExist)
	switch {
	case res.Created && req.Recover != nil:
		res.Ring, err = req.Recover.ring(req.Machines)
	case res.Created:
		res.Ring, err = newRing(req), nil
	case req.Recover != nil:
		err = fmt.Errorf("-recover: %s already has a ring; use an empty directory", dir)
	}
	return err
}

func (res *Result) findSecrets(dir string, recovered *Installed) (*secrets, bundle.History, error) {
	if !res.Created {
		s, err := readSecrets(dir)
		if err != nil {
			return nil, nil, err
		}
		history, err := res.Ring.readHistory(dir)
		return s, history, err
	}
	s, err := newSecrets(dir)
	if err != nil || recovered == nil {
		return s, bundle.History{}, err
	}
	return s, recovered.history(), recovered.inherit(s)
}

// saveRing records the ring. No bundle is written before that, so the secrets of a directory without RingFile are unused.
func (res *Result) saveRing(dir string, s *secrets) error {
	if res.Created {
		if err := s.saveNew(dir); err != nil {
			return err
		}
	}
	if s.newBackupKey != nil {
		if err := save(filepath.Join(dir, BackupKeyFile), s.newBackupKey, private); err != nil {
			return err
		}
	}
	if err := s.saveBucket(dir); err != nil {
		return err
	}
	// The bundle has a valid key, which a machine that takes the same name must not inherit.
	for _, m := range res.Dropped {
		if err := os.Remove(filepath.Join(dir, m.BundleFile())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return res.Ring.write(dir)
}

// commonFiles returns the files of a machine's bundle, without its certificate and its key.
func (r *Ring) commonFiles(s *secrets, m Machine) map[string][]byte {
	files := map[string][]byte{bundle.Config: r.agentConfig(s, m), bundle.CA: s.ca}
	if r.Bucket != "" {
		s.addBucketFiles(files)
	}
	return files
}

// writeBundle writes a machine's bundle, unless it is up to date.
func (r *Ring) writeBundle(dir string, s *secrets, history bundle.History, m Machine, renew bool) (BundleState, error) {
	path := filepath.Join(dir, m.BundleFile())
	b := &bundle.Bundle{
		Manifest: bundle.Manifest{
			RingID: r.ID, RingName: r.Name, Machine: m.Name, Address: m.Address, Host: r.Host, Created: time.Now().UTC(),
			NAT: r.NAT, History: history,
		},
		Files: r.commonFiles(s, m),
	}
	old, cert := readBundle(path)
	if renew || cert == nil || !s.mayKeep(dir, cert, m) {
		var err error
		cert, err = s.issue(dir, m, b)
		if err != nil {
			return BundleState{}, err
		}
	} else {
		b.Files[bundle.Cert], b.Files[bundle.Key] = old.Files[bundle.Cert], old.Files[bundle.Key]
	}
	state := BundleState{Machine: m, Expires: cert.NotAfter}
	if old != nil && maps.EqualFunc(old.Files, b.Files, bytes.Equal) {
		return state, nil
	}
	packed, err := b.Encode()
	if err != nil {
		return state, err
	}
	state.Written = true
	return state, save(path, packed, private)
}

// readBundle returns a bundle and its certificate, or nil if it is missing or damaged.
func readBundle(path string) (*bundle.Bundle, *x509.Certificate) {
	packed, err := readFile(path)
	if err != nil {
		return nil, nil
	}
	b, err := bundle.Decode(bytes.NewReader(packed))
	if err != nil {
		return nil, nil
	}
	cert, _ := agent.ReadCertificate(agent.PEMFile{Text: b.Files[bundle.Cert]}) // nil after an error
	return b, cert
}

// mayKeep reports whether a machine's certificate needs no renewal.
func (s *secrets) mayKeep(dir string, cert *x509.Certificate, m Machine) bool {
	return time.Until(cert.NotAfter) > renewalPeriod &&
		cert.CheckSignatureFrom(s.authority.Cert) == nil &&
		cert.VerifyHostname(m.Address) == nil &&
		!agent.IsRevoked(s.caFile(dir), cert)
}

// issue puts a new certificate and key into a bundle.
func (s *secrets) issue(dir string, m Machine, b *bundle.Bundle) (*x509.Certificate, error) {
	until := slices.MinFunc([]time.Time{time.Now().Add(certificateLife), s.authority.Cert.NotAfter}, time.Time.Compare)
	text, key, err := s.authority.Sign(pki.Request{Name: m.Name, Hosts: []string{m.Address}, Until: until})
	if err != nil {
		return nil, err
	}
	b.Files[bundle.Cert], b.Files[bundle.Key] = text, key
	cert, err := agent.ReadCertificate(agent.PEMFile{Text: text})
	if err != nil {
		return nil, err
	}
	issued := filepath.Join(dir, IssuedDir, m.Name)
	if err := os.MkdirAll(issued, 0o755); err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%s-%.8s.pem", b.Created.Format(time.DateOnly), cert.SerialNumber.Text(16))
	return cert, save(filepath.Join(issued, name), text, public)
}
