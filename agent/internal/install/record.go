package install

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

const recordPath = bundle.ConfigDir + "/" + bundle.Record

// HasRun reports whether setup has installed a bundle on this machine, as far as the user can see.
func HasRun() bool {
	_, err := os.Stat(recordPath)
	return err == nil
}

// A record says which bundle is installed, and lets the next run tell the files that it wrote from edited ones.
type record struct {
	bundle.Manifest
	// Sums has the checksum of each file as it was written, by path.
	Sums map[string]string `json:"sha256"`
}

func checksum(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// readRecord returns an empty record if no bundle is installed.
func (m *Machine) readRecord() (record, error) {
	var r record
	text, err := os.ReadFile(m.path(recordPath))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	if json.Unmarshal(text, &r) != nil || r.isEmpty() {
		return r, fmt.Errorf("%s is damaged; delete it, and repeat this command with -keep-data", recordPath)
	}
	return r, nil
}

func (r record) isEmpty() bool { return r.RingID == "" }

// addressAdvice returns the command that gives a bundle the right address. A member must keep its name, or lose its data.
func (r record) addressAdvice(b *bundle.Bundle) string {
	if r.RingID == b.RingID && r.Machine == b.Machine {
		return "chord-plugin init " + b.Machine + "=ADDRESS"
	}
	return "chord-plugin init -drop " + b.Address + " ADDRESS"
}

// admits returns an error unless a bundle may replace the installed one.
func (r record) admits(b *bundle.Bundle) error {
	const startOver = "If you do mean to start over on this machine, let its member leave or stop it, and move " +
		bundle.DataDir + " and the files in " + bundle.ConfigDir + " away"
	switch {
	case r.isEmpty():
		return nil
	case r.RingID != b.RingID && r.RingName == b.RingName:
		return fmt.Errorf("this machine belongs to another ring that is also named %q. Run init in the directory "+
			"in which that ring was created. If that is lost, see init -recover. %s", r.RingName, startOver)
	case r.RingID != b.RingID:
		return fmt.Errorf("this machine belongs to the ring %q, but the bundle is for the ring %q. Run init in the directory "+
			"in which this machine's ring was created. If that is lost, see init -recover. %s", r.RingName, b.RingName, startOver)
	case r.Machine != b.Machine:
		return fmt.Errorf("this machine is the member %q, but the bundle is for %q. Install its own bundle. "+
			"If that is its new address, keep its name, and install the bundle of: chord-plugin init -drop %[2]s %[1]s=%[3]s\n%[4]s", r.Machine, b.Machine, b.Address, startOver)
	case b.Created.Before(r.Created):
		return errors.New("the bundle is older than the installed one, and could undo a renewal or a revocation. " +
			"Copy the current one, or create one with chord-plugin init -renew")
	}
	return nil
}
