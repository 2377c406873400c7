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
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/cmd/chord-plugin/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/agent/pki"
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
	Created        bool
	Added, Dropped []Machine
	// Bundles has one entry for each machine of the ring.
	Bundles []BundleState
	// ForeignPrometheusFile is set if a file of that name, which Init did not write, has been left alone.
	ForeignPrometheusFile bool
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
	res.Ring, err = Read(dir)
	if errors.Is(err, fs.ErrNotExist) {
		res.Ring, res.Created, err = newRing(req), true, nil
	}
	if err != nil {
		return nil, err
	}
	res.Added, res.Dropped, err = res.Ring.apply(req)
	if err != nil {
		return nil, err
	}
	if res.Created {
		if err := createSecrets(dir); err != nil {
			return nil, err
		}
	}
	s, err := readSecrets(dir)
	if err != nil {
		return nil, err
	}
	if err := res.saveRing(dir, s, req.BucketEnv); err != nil {
		return nil, err
	}
	for _, m := range res.Ring.Machines {
		state, err := res.Ring.writeBundle(dir, s, m, req.Renew)
		if err != nil {
			return nil, err
		}
		res.Bundles = append(res.Bundles, state)
	}
	return res, res.writeCallersFiles(dir, s)
}

// saveRing records the ring. No bundle is written before that, so the secrets of a directory without RingFile are unused.
func (res *Result) saveRing(dir string, s *secrets, bucketEnv []byte) (err error) {
	r := res.Ring
	if r.Bucket != "" && r.Recipient == "" {
		r.Recipient, err = backupRecipient(dir)
		if err != nil {
			return err
		}
	}
	if bucketEnv != nil {
		s.bucketEnv = bucketEnv
		if err := save(filepath.Join(dir, BucketEnvFile), bucketEnv, private); err != nil {
			return err
		}
	}
	// The bundle has a valid key, which a machine that takes the same name must not inherit.
	for _, m := range res.Dropped {
		if err := os.Remove(filepath.Join(dir, m.BundleFile())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return r.write(dir)
}

// writeBundle writes a machine's bundle, unless it is up to date.
func (r *Ring) writeBundle(dir string, s *secrets, m Machine, renew bool) (BundleState, error) {
	path := filepath.Join(dir, m.BundleFile())
	b := &bundle.Bundle{
		Manifest: bundle.Manifest{
			RingID: r.ID, RingName: r.Name, Machine: m.Name, Address: m.Address, Host: r.Host, Created: time.Now().UTC(),
		},
		Files: map[string][]byte{bundle.Config: r.agentConfig(s, m), bundle.CA: s.ca},
	}
	if r.Bucket != "" && s.bucketEnv != nil {
		b.Files[bundle.BucketEnv] = s.bucketEnv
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
	packed, err := os.ReadFile(path)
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

// writeCallersFiles writes the files for the commands and for Prometheus.
func (res *Result) writeCallersFiles(dir string, s *secrets) error {
	callers, err := agent.CertificatesOnly(s.caFile(dir))
	if err != nil {
		return err
	}
	if err := save(filepath.Join(dir, CallersFile), callers, public); err != nil {
		return err
	}
	path := filepath.Join(dir, PrometheusFile)
	old, err := os.ReadFile(path) // A file that cannot be read may be another user's.
	if !errors.Is(err, fs.ErrNotExist) && !bytes.HasPrefix(old, []byte(prometheusHeader)) {
		res.ForeignPrometheusFile = true
		return nil
	}
	return save(path, res.Ring.prometheusConfig(), public)
}
