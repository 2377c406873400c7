package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord"
)

// ErrLeft means that an agent does not start, because an operator has made its member leave the ring.
var ErrLeft = errors.New("the member in this data directory has left its ring")

// A departure records that an operator made an agent leave, so that a supervisor's restart does not undo the
// leave. It is the content of the store's marker file, which is otherwise empty. A plugin records none, because
// its host could then not start.
type departure struct {
	path string
	// Rejoin and Seeds are the settings with which the member ran.
	Rejoin string   `json:"rejoin"`
	Seeds  []string `json:"seeds"`
}

// departure returns the record that a leave would write, or nil if this node keeps none.
func (c *Config) departure() *departure {
	if c.place != Standalone || c.node.DataDir == "" {
		return nil
	}
	label := c.rejoin
	if label == "" && c.kubernetesAddr != "" {
		label = c.node.GossipAddr // A new pod has a new address, and a restarted container does not.
	}
	return &departure{path: filepath.Join(c.node.DataDir, chord.RetiredFile), Rejoin: label, Seeds: c.node.Seeds}
}

func (d *departure) record() error {
	if d == nil {
		return nil
	}
	f, err := os.OpenFile(d.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(d), f.Sync(), f.Close())
}

// admit clears a recorded departure, unless check refuses the start.
func (d *departure) admit() error {
	recorded, err := d.check()
	if err != nil || !recorded {
		return err
	}
	return os.Truncate(d.path, 0)
}

// check returns ErrLeft if a departure is recorded, unless a new label or entirely new seeds show that the start
// is intended.
func (d *departure) check() (recorded bool, err error) {
	if d == nil {
		return false, nil
	}
	text, _ := os.ReadFile(d.path) // the store reports a directory that cannot be read
	if len(text) == 0 {
		return false, nil
	}
	var old departure
	intact := json.Unmarshal(text, &old) == nil
	elsewhere := intact && len(d.Seeds) > 0 && !slices.ContainsFunc(d.Seeds, func(s string) bool { return slices.Contains(old.Seeds, s) })
	if elsewhere || d.Rejoin != "" && d.Rejoin != old.Rejoin {
		return true, nil
	}
	return true, fmt.Errorf("%w. To join again, set rejoin to a new label, such as the date; on Kubernetes, delete the pod. To bootstrap a new, empty ring, delete %s", ErrLeft, d.path)
}
