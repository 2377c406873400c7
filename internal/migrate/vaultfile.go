package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/format/strictjson"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// readVaultFile reads the directory of Vault's file storage: key a/b/c is the file
// a/b/_c, which holds {"Value":"..."} with the value in base64.
func readVaultFile(dir string, take entryFunc) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open the directory of Vault's file storage: %w", err)
	}
	defer root.Close() // read-only
	return walkVault(root.FS(), dir, take)
}

func walkVault(tree fs.FS, dir string, take entryFunc) error {
	if _, err := fs.Stat(tree, raftDatabase); err == nil {
		return fmt.Errorf("%s is a Raft storage directory; stop all servers, and import the directory of each as %s", dir, VaultRaft)
	}
	return fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		shown := filepath.Join(dir, filepath.FromSlash(name))
		if err != nil {
			return fmt.Errorf("%s: %w", shown, err)
		}
		folder, base := path.Split(name)
		switch {
		case d.IsDir():
			return nil
		case !d.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file, and links are not followed; replace it with a copy of its target", shown)
		case base[0] != '_':
			return fmt.Errorf("%s is not part of Vault's file storage, whose file names start with an underscore; specify the path from the storage stanza, and remove files that are not Vault's", shown)
		}
		value, err := readVaultValue(tree, name)
		e := &Entry{Key: folder + base[1:], Value: value}
		of, unfinished := maybeTempFile(base)
		damaged := errors.As(err, new(*json.SyntaxError)) || errors.Is(err, textfile.ErrNotUTF8)
		switch {
		case unfinished && (errors.Is(err, errEmptyFile) || damaged):
			e.skipReason = "an unfinished write by Vault"
		case errors.Is(err, errEmptyFile):
			e.skipReason = "empty file, which Vault treats as a missing key"
		case err != nil:
			return fmt.Errorf("%s: %w", shown, err)
		case unfinished && (of == "" || isRegularFile(tree, folder+of)):
			e.warning = "imported, but may be an unfinished write by Vault"
		}
		return take(e)
	})
}

// tempSuffix is the suffix of the temporary file that Vault, before SDK 0.14, writes and then renames. A
// complete leftover temporary file cannot be distinguished from a key that ends in this suffix, and Vault's
// own file storage treats both as keys.
const tempSuffix = ".temp"

// tempDigits matches the suffix that later versions use: a random 32-bit number. It requires at least seven
// digits, because only one such number in 4,000 is shorter, and short numbers are common at the end of
// keys.
var tempDigits = regexp.MustCompile(`^(_.*?)([1-9][0-9]{6,9})$`)

// maybeTempFile reports whether a file may be an unfinished write. For a numeric suffix, which many real
// keys also have, it returns the name that the file would have been given.
func maybeTempFile(base string) (of string, may bool) {
	if strings.HasSuffix(base, tempSuffix) {
		return "", true
	}
	if m := tempDigits.FindStringSubmatch(base); m != nil {
		return m[1], true
	}
	return "", false
}

func isRegularFile(tree fs.FS, name string) bool {
	info, err := fs.Stat(tree, name)
	return err == nil && info.Mode().IsRegular()
}

// errEmptyFile is the error for an empty file, which Vault treats as a missing key. A full disk leaves such
// files.
var errEmptyFile = errors.New("the file is empty")

func readVaultValue(tree fs.FS, name string) ([]byte, error) {
	f, err := tree.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	text, err := textfile.Read(f, maxRecord)
	switch {
	case errors.Is(err, textfile.ErrTooLong):
		return nil, errRecordTooLarge
	case err != nil:
		return nil, err
	case len(text) == 0:
		return nil, errEmptyFile
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return nil, fmt.Errorf("truncated, or not a file of Vault's file storage: %w", err)
	}
	if fields["Value"] == nil {
		return nil, errors.New("no Value field, so not a file of Vault's file storage")
	}
	var value []byte
	if err := json.Unmarshal(fields["Value"], &value); err != nil {
		return nil, fmt.Errorf("the Value field is not base64: %w", strictjson.Cause(err))
	}
	return value, nil
}
