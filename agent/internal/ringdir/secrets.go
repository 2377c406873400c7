package ringdir

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// maxTextFile bounds each file of a directory, in bytes.
const maxTextFile = 1 << 20

// gossipKeySize is the size of a new gossip key in bytes, for AES-256.
const gossipKeySize = 32

// NewGossipKey returns a random value for the setting gossip_key.
func NewGossipKey() string {
	key := make([]byte, gossipKeySize)
	rand.Read(key) // never fails; see crypto/rand
	return base64.StdEncoding.EncodeToString(key)
}

// secrets is what bundles are made from.
type secrets struct {
	authority *pki.Authority
	// ca is CAFile, with any further CAs and revocation lists.
	ca []byte
	// caKey is nil unless the ring is new.
	caKey            []byte
	gossipKey, token string
	// bucketEnv is nil if the machines need no variables, and bucketCA unless the directory has the CA that those name.
	bucketEnv variables
	bucketCA  []byte
	// newBackupKey is the next content of BackupKeyFile, or nil.
	newBackupKey []byte
}

// newFiles are the files of saveNew, and secretFiles all that only the directory's owner may read, apart from the bundles.
var (
	newFiles    = []string{CAFile, CAKeyFile, GossipKeyFile, TokenFile}
	secretFiles = []string{CAKeyFile, GossipKeyFile, TokenFile, BackupKeyFile, BucketEnvFile, HistoryFile}
)

// newSecrets returns the secrets of a new ring, if the directory has none. It writes nothing.
func newSecrets(dir string) (*secrets, error) {
	for _, name := range append([]string{CallersFile}, newFiles...) {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return nil, fmt.Errorf("%s exists, but %s does not, so it may belong to another ring; use an empty directory",
				filepath.Join(dir, name), RingFile)
		}
	}
	authority, err := pki.NewAuthority()
	if err != nil {
		return nil, err
	}
	s := &secrets{authority: authority, gossipKey: NewGossipKey(), token: uuid.NewV4().String()}
	s.ca, s.caKey, err = authority.PEM()
	return s, err
}

// saveNew writes the result of newSecrets.
func (s *secrets) saveNew(dir string) error {
	return errors.Join(
		save(filepath.Join(dir, CAKeyFile), s.caKey, private),
		save(filepath.Join(dir, CAFile), s.ca, public),
		save(filepath.Join(dir, GossipKeyFile), []byte(s.gossipKey+"\n"), private),
		save(filepath.Join(dir, TokenFile), []byte(s.token+"\n"), private),
	)
}

// discardNew undoes saveNew, which would keep a first run that has failed from being repeated.
func discardNew(dir string) {
	for _, name := range newFiles {
		_ = os.Remove(filepath.Join(dir, name)) // The next run names a file that remains.
	}
}

// protect makes the secrets private again, as after a checkout, and returns the names of those that were not.
func (r *Ring) protect(dir string) (exposed []string, _ error) {
	names := slices.Clone(secretFiles)
	for _, m := range r.Machines {
		names = append(names, m.BundleFile())
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err != nil || info.Mode().Perm()&readableByAll == 0 {
			continue
		}
		if err := os.Chmod(path, private); err != nil {
			return nil, err
		}
		exposed = append(exposed, name)
	}
	return exposed, nil
}

// readSecrets reads the secrets of a ring. It never replaces a missing one, which would shut the new bundles out.
func readSecrets(dir string) (*secrets, error) {
	for _, name := range newFiles {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return nil, fmt.Errorf("%w; the bundles need this file, so put it back. If it is lost, see init -recover", err)
		}
	}
	var s secrets
	var err error
	s.ca, err = readPEM(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	key := agent.PEMFile{Label: "the CA's key", Path: filepath.Join(dir, CAKeyFile)}
	key.Text, err = readFile(key.Path)
	if err != nil {
		return nil, err
	}
	s.authority, err = agent.ReadAuthority(s.caFile(dir), key)
	if err != nil {
		return nil, err
	}
	s.gossipKey, err = readSetting(filepath.Join(dir, GossipKeyFile), "gossip_key")
	if err != nil {
		return nil, err
	}
	s.token, err = readSetting(filepath.Join(dir, TokenFile), "initial_management_token")
	if err != nil {
		return nil, err
	}
	return &s, nil
}

func (s *secrets) caFile(dir string) agent.PEMFile {
	return agent.PEMFile{Label: "the CA", Path: filepath.Join(dir, CAFile), Text: s.ca}
}

// readSetting reads a file that holds the value of a setting.
func readSetting(path, key string) (string, error) {
	text, err := readText(path)
	if err != nil {
		return "", err
	}
	value := strings.TrimSpace(text)
	if err := agent.CheckValue(key, value); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return value, nil
}

// readFile is like os.ReadFile, with the limit of maxTextFile.
func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	content, err := io.ReadAll(io.LimitReader(f, maxTextFile+1))
	if len(content) > maxTextFile {
		return nil, fmt.Errorf("%s has more than %d bytes, so init has not written it; restore it from your backup", path, maxTextFile)
	}
	return content, err
}

// readPEM reads certificates, in the form in which bundles hold them.
func readPEM(path string) ([]byte, error) {
	content, err := readFile(path)
	return textfile.Decode(content), err
}

func readText(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close() // read-only
	text, err := textfile.Read(f, maxTextFile)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}
