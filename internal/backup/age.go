package backup

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// maxIdentityFile bounds a file of private keys, in bytes.
const maxIdentityFile = 1 << 20

// Recipients are the public keys to which snapshots are encrypted. Without any, they are not encrypted.
type Recipients []age.Recipient

// Add adds public keys, which are separated by commas or white space. Its error does not quote them, in case
// one is a private key.
func (r *Recipients) Add(keys string) error {
	fields := strings.Fields(strings.ReplaceAll(keys, ",", " "))
	switch {
	case len(fields) == 0:
		return errors.New("the public key is empty")
	case strings.Contains(strings.ToUpper(keys), "AGE-SECRET-KEY-"):
		return errors.New("this is a private key; give the public key, which age-keygen -y prints")
	}
	for _, key := range fields {
		//lint:ignore SA1019 Most existing age keys are X25519. Post-quantum keys are accepted too.
		parsed, err := age.ParseRecipients(strings.NewReader(key))
		if err != nil {
			return fmt.Errorf("key %d is mistyped, or is not a public key from age-keygen, which begins with age1", len(*r)+1)
		}
		*r = append(*r, parsed...)
	}
	_, err := age.Encrypt(io.Discard, *r...) // post-quantum keys cannot be mixed with others
	return err
}

// String returns the keys in order, separated by spaces.
func (r Recipients) String() string {
	var keys []string
	for _, key := range r {
		keys = append(keys, fmt.Sprint(key))
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

// fingerprint is the same for the same keys, in any order.
func (r Recipients) fingerprint() string { return shortHash(r.String()) }

// with returns the recipients and the keys in the result of another's String. It leaves out those that age cannot combine
// with its own, as post-quantum keys and classic ones, because a backup for some keys is better than none.
func (r Recipients) with(keys string) Recipients {
	for key := range strings.FieldsSeq(keys) {
		if slices.Contains(strings.Fields(r.String()), key) {
			continue
		}
		if more := slices.Clone(r); more.Add(key) == nil {
			r = more
		}
	}
	return r
}

// Identities are private keys that decrypt snapshots.
type Identities []age.Identity

// ReadIdentities reads a file that age-keygen has written.
func ReadIdentities(r io.Reader) (ids Identities, _ error) {
	text, err := textfile.Read(r, maxIdentityFile)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		parsed, err := age.ParseIdentities(strings.NewReader(line))
		if err != nil {
			return nil, fmt.Errorf("line %d is mistyped, or is not a private key from age-keygen, which begins with AGE-SECRET-KEY-", i+1)
		}
		ids = append(ids, parsed...)
	}
	if len(ids) == 0 {
		return nil, errors.New("it has no private key; give the file that age-keygen wrote")
	}
	return ids, nil
}

// Decrypt returns the plaintext of a snapshot. It passes on one that is not encrypted, and also any input if
// there are no identities. Errors are returned by the reader.
func (ids Identities) Decrypt(r io.Reader) io.Reader {
	in := bufio.NewReader(r)
	if len(ids) == 0 || !snapfile.IsEncrypted(in) {
		return in
	}
	r = in
	if head, _ := in.Peek(len(armor.Header)); string(head) == armor.Header {
		r = armor.NewReader(in)
	}
	plain, err := age.Decrypt(r, ids...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		err = snapfile.ErrWrongKey
	}
	if err != nil {
		return &stickyReader{err: err}
	}
	return plain
}

// Recipients returns the public key of the first identity, if there is one.
func (ids Identities) Recipients() Recipients {
	for _, id := range ids {
		switch id := id.(type) {
		case *age.X25519Identity:
			return Recipients{id.Recipient()}
		case *age.HybridIdentity:
			return Recipients{id.Recipient()}
		}
	}
	return nil
}
