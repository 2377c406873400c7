package ringdir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"
)

// settleBackupKey compares BackupKeyFile with the ring's recipients. A new ring, and a rotation, take the file's first key
// if that is new, and otherwise create one. The file keeps its earlier keys, which the earlier snapshots need.
func (res *Result) settleBackupKey(dir string, s *secrets, rotate bool) error {
	r, path := res.Ring, filepath.Join(dir, BackupKeyFile)
	if r.Bucket == "" {
		if rotate {
			return errors.New("-rotate-backup-key: only the snapshots in a bucket are encrypted, and the ring has none")
		}
		return nil
	}
	text, keys, err := readBackupKeys(path)
	if err != nil {
		return err
	}
	recipients := strings.Fields(strings.ReplaceAll(r.Recipient, ",", " "))
	isInFile := func(recipient string) bool { return slices.Contains(keys, recipient) }
	switch {
	case rotate, len(recipients) == 0:
	case keys == nil:
		res.warn("%s is not here, so nothing shows that you can decrypt the snapshots, which are encrypted to %s. "+
			"If it is lost, run chord-plugin init -rotate-backup-key", BackupKeyFile, r.Recipient)
		return nil
	case !slices.ContainsFunc(recipients, isInFile):
		return fmt.Errorf("%s does not decrypt the ring's snapshots, which are encrypted to %s. Put the right file back, "+
			"or add -rotate-backup-key to encrypt to this one from now on", path, r.Recipient)
	default:
		res.BackupKeyFits = true
		return nil
	}
	if keys == nil || slices.Contains(recipients, keys[0]) {
		//lint:ignore SA1019 In an emergency, the age of any distribution must be able to decrypt a snapshot.
		key, err := age.GenerateX25519Identity()
		if err != nil {
			return err
		}
		keys = slices.Insert(keys, 0, key.Recipient().String())
		s.newBackupKey = fmt.Appendf(nil, "# public key: %s\n%s\n%s", keys[0], key, text)
	}
	if len(recipients) == 1 { // It is the former key, even if that is lost. The operator has added any others.
		recipients = nil
	}
	r.Recipient = strings.Join(append([]string{keys[0]}, slices.DeleteFunc(recipients, isInFile)...), ",")
	res.BackupKeyFits = true
	return nil
}

// readBackupKeys returns the text of a file and its public keys, which are nil if there is no file.
func readBackupKeys(path string) (text string, keys []string, _ error) {
	text, err := readText(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil, nil
	}
	if err != nil {
		return "", nil, err
	}
	identities, _ := age.ParseIdentities(strings.NewReader(text)) // Its error may quote the key.
	for _, identity := range identities {
		switch key := identity.(type) {
		case *age.X25519Identity:
			keys = append(keys, key.Recipient().String())
		case *age.HybridIdentity:
			keys = append(keys, key.Recipient().String())
		}
	}
	if keys == nil {
		return "", nil, fmt.Errorf("%s has no private key from age-keygen; put the right file back, or move it away", path)
	}
	return text, keys, nil
}
