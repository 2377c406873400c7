package ringdir

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"filippo.io/age"

	"github.com/chord-plugin/chord-plugin/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/agent/pki"
	"github.com/chord-plugin/chord-plugin/internal/base/uuid"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// maxTextFile bounds RingFile, and a file of keys or variables, in bytes.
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
	ca               []byte
	gossipKey, token string
	// bucketEnv is nil if the machines need no variables.
	bucketEnv []byte
}

// createSecrets writes the secrets of a new ring. It overwrites nothing.
func createSecrets(dir string) error {
	for _, name := range []string{CAFile, CAKeyFile, CallersFile, GossipKeyFile, TokenFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("%s exists, but %s does not, so it may belong to another ring; use an empty directory",
				filepath.Join(dir, name), RingFile)
		}
	}
	authority, err := pki.NewAuthority()
	if err != nil {
		return err
	}
	cert, key, err := authority.PEM()
	if err != nil {
		return err
	}
	return errors.Join(
		save(filepath.Join(dir, CAKeyFile), key, private),
		save(filepath.Join(dir, CAFile), cert, public),
		save(filepath.Join(dir, GossipKeyFile), []byte(NewGossipKey()+"\n"), private),
		save(filepath.Join(dir, TokenFile), []byte(uuid.New()+"\n"), private),
	)
}

// readSecrets reads the secrets of a ring. It never replaces a missing one, which would shut the new bundles out.
func readSecrets(dir string) (*secrets, error) {
	for _, name := range []string{CAFile, CAKeyFile, GossipKeyFile, TokenFile} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return nil, fmt.Errorf("%w; the bundles need this file, so put it back", err)
		}
	}
	var s secrets
	var err error
	s.ca, err = os.ReadFile(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	s.authority, err = agent.ReadAuthority(s.caFile(dir), agent.PEMFile{Label: "the CA's key", Path: filepath.Join(dir, CAKeyFile)})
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
	s.bucketEnv, err = ReadBucketEnv(filepath.Join(dir, BucketEnvFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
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

// bucketVariable matches a line that sets a variable which the S3 client reads. A shell and systemd agree on the
// meaning of such a line, once it has lost its "export".
var bucketVariable = regexp.MustCompile(
	`^(?:export\s+)?((?:AWS_[A-Z0-9_]+|SSL_CERT_(?:FILE|DIR)|(?i:HTTPS?_PROXY|NO_PROXY))=(?:[^\s"'\\$]+|"[^"\\$]+"|'[^']+'))$`)

// ReadBucketEnv reads a file with the variables for a bucket, and returns it in the form that systemd reads.
func ReadBucketEnv(path string) ([]byte, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	var env []byte
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		match := bucketVariable.FindStringSubmatch(line)
		if match == nil {
			return nil, fmt.Errorf("%s: line %d does not set one variable of the bucket; expected AWS_NAME=VALUE or a proxy "+
				"variable, with single quotes around a value that has special characters", path, i+1)
		}
		env = append(env, match[1]+"\n"...)
	}
	if env == nil {
		return nil, fmt.Errorf("%s sets no variable; expected lines such as AWS_ACCESS_KEY_ID=VALUE", path)
	}
	return env, nil
}

// backupRecipient returns the public key of BackupKeyFile. It creates that file if there is none.
func backupRecipient(dir string) (string, error) {
	path := filepath.Join(dir, BackupKeyFile)
	text, err := readText(path)
	if errors.Is(err, fs.ErrNotExist) {
		return createBackupKey(path)
	}
	if err != nil {
		return "", err
	}
	identities, _ := age.ParseIdentities(strings.NewReader(text)) // Its error may quote the key.
	for _, identity := range identities {
		switch key := identity.(type) {
		case *age.X25519Identity:
			return key.Recipient().String(), nil
		case *age.HybridIdentity:
			return key.Recipient().String(), nil
		}
	}
	return "", fmt.Errorf("%s has no private key from age-keygen; move it away, and init creates one", path)
}

func createBackupKey(path string) (recipient string, _ error) {
	//lint:ignore SA1019 In an emergency, the age of any distribution must be able to decrypt a snapshot.
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return "", err
	}
	recipient = key.Recipient().String()
	return recipient, save(path, fmt.Appendf(nil, "# public key: %s\n%s\n", recipient, key), private)
}
