package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

// Options are the ways past refusals.
type Options struct {
	// KeepEdits leaves edited files as they are, and installs the rest.
	KeepEdits bool
	// KeepData accepts a data directory on a machine that has no bundle installed.
	KeepData bool
	// AllowRollback accepts a bundle from a directory that has not seen the installed one.
	AllowRollback bool
}

// A Plan is what installing a bundle would do.
type Plan struct {
	Files []File
	// Binary is the path to which the running binary is copied, or empty.
	Binary string
	// First is set if the machine has no bundle installed yet.
	First bool
	// Refusal, if not nil, has all reasons why the bundle cannot be installed.
	Refusal error

	m        *Machine
	manifest bundle.Manifest
	old      record
}

// Plan compares a bundle with the machine. It changes nothing.
func (m *Machine) Plan(ctx context.Context, b *bundle.Bundle, opts Options) (*Plan, error) {
	old, err := m.readRecord()
	if err != nil {
		return nil, err
	}
	p := &Plan{m: m, manifest: b.Manifest, old: old, First: old.isEmpty(), Files: m.filesOf(b)}
	for _, name := range slices.Sorted(maps.Keys(old.Sums)) {
		isNeeded := slices.ContainsFunc(p.Files, func(f File) bool { return f.Path == name })
		if !isNeeded && m.has(name) {
			p.Files = append(p.Files, File{Path: name, State: Removed})
		}
	}
	for i, f := range p.Files {
		p.Files[i].State, err = p.stateOf(f)
		if err != nil {
			return nil, err
		}
	}
	p.Files = slices.DeleteFunc(p.Files, func(f File) bool { return f.isOptional && f.State == Kept })
	// The other findings would only distract from a bundle that is not meant for this machine.
	if !b.NAT {
		p.Refusal = m.checkAddress(ctx, b.Address, old.addressAdvice(b))
	}
	if p.Refusal == nil {
		p.Refusal = old.admits(b)
	}
	if p.Refusal == nil {
		p.Refusal = errors.Join(m.checkSystem(b), checkCertificate(b), p.checkEdits(opts), p.checkRollback(b, opts),
			p.checkData(opts), p.planBinary())
	}
	return p, nil
}

// stateOf compares a file with what the machine has.
func (p *Plan) stateOf(f File) (State, error) {
	current, err := os.ReadFile(p.m.path(f.Path))
	if errors.Is(err, fs.ErrNotExist) {
		return Created, nil
	}
	if err != nil {
		return "", err
	}
	isUnedited := checksum(current) == p.old.Sums[f.Path]
	switch {
	case f.State == Removed && isUnedited:
		return Removed, nil
	case f.State != Removed && bytes.Equal(current, f.content):
		return Unchanged, nil
	case isUnedited, p.First && path.Base(f.Path) == bundle.Config && isPackagedConfig(current):
		return Updated, nil
	}
	return Kept, nil
}

// LeftOut returns the names of the bundle's settings that a kept file lacks, or sets differently.
func (p *Plan) LeftOut(f File) (names []string) {
	if f.State != Kept {
		return nil
	}
	kept := bundle.SettingsIn(p.installed(f))
	for name, value := range bundle.SettingsIn(f.content) {
		if kept[name] != value {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// NeedsRestart reports whether a running agent would have to restart for what changes. A new list of machines counts only
// if withMachines is set. It must be called before Install.
func (p *Plan) NeedsRestart(withMachines bool) bool {
	return slices.ContainsFunc(p.Files, func(f File) bool {
		switch {
		case f.State == Unchanged, f.State == Kept:
			return false
		case f.Path == path.Join(bundle.ConfigDir, bundle.Config):
			installed, next := bundle.SettingsIn(p.installed(f)), bundle.SettingsIn(f.content)
			if !withMachines {
				installed["seeds"], installed["expect"] = next["seeds"], next["expect"]
			}
			return !maps.Equal(installed, next)
		}
		return path.Base(f.Path) == bundle.BucketEnv || strings.HasPrefix(f.Path, path.Join(unitDir, Service))
	})
}

// installed returns what the machine has in place of a file. If that has vanished since the plan was made, it is empty.
func (p *Plan) installed(f File) []byte {
	text, _ := os.ReadFile(p.m.path(f.Path))
	return text
}

// checkRollback refuses a bundle that would replace a guarded value without having seen it; see bundle.History.
func (p *Plan) checkRollback(b *bundle.Bundle, opts Options) error {
	if p.First || opts.AllowRollback || b.History == nil && p.old.History == nil {
		return nil
	}
	installed := maps.Clone(b.Files)
	for _, f := range p.Files {
		if path.Dir(f.Path) == bundle.ConfigDir && (f.State == Updated || f.State == Removed) {
			installed[path.Base(f.Path)] = p.installed(f)
		}
	}
	unseen := b.History.Unseen(bundle.DigestsOf(b.RingID, b.Files), bundle.DigestsOf(b.RingID, installed), p.old.History)
	if len(unseen) == 0 {
		return nil
	}
	return fmt.Errorf("the bundle comes from an older or incomplete copy of init's directory, which has never seen this "+
		"machine's %s. It could undo a revocation, bring back a retired key, or drop credentials. Run init in the current copy. "+
		"If you mean to go back, add -allow-rollback", strings.Join(unseen, " and "))
}

// isPackagedConfig reports whether a configuration has only the setting that the package of any version gives it.
func isPackagedConfig(text []byte) bool {
	var words []string
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(strings.TrimSpace(line), "#") {
			words = append(words, strings.Fields(line)...)
		}
	}
	return slices.Equal(words, []string{"data_dir", "=", `"` + bundle.DataDir + `"`})
}

func (p *Plan) checkEdits(opts Options) error {
	var errs []error
	for _, f := range p.Files {
		switch {
		case f.State != Kept:
		case p.old.Sums[f.Path] == "":
			errs = append(errs, fmt.Errorf("%s exists, and setup did not write it. If you no longer need it, move it away", f.Path))
		case !opts.KeepEdits:
			errs = append(errs, fmt.Errorf("%s has been edited. Add -keep-edits to leave it as it is and install the rest, "+
				"or move it away to get the bundle's version", f.Path))
		}
	}
	return errors.Join(errs...)
}

// checkData refuses the data of an unknown ring, which the agent would go on serving.
func (p *Plan) checkData(opts Options) error {
	if !p.First || opts.KeepData || !p.m.has(path.Join(bundle.DataDir, "FORMAT")) {
		return nil
	}
	return fmt.Errorf("%s has the data of a member that setup did not install, and that may belong to another ring. "+
		"Run systemctl stop chord-plugin, and move that directory away. If it is this member's own, add -keep-data", bundle.DataDir)
}

func (m *Machine) checkSystem(b *bundle.Bundle) error {
	if !m.has("/run/systemd/system") {
		return errors.New("this machine does not run systemd. Unpack the bundle with tar into " + bundle.ConfigDir +
			", and let your supervisor run: chord-plugin agent -config " + path.Join(bundle.ConfigDir, bundle.Config))
	}
	host, ok := bundle.Hosts[b.Host]
	if !ok {
		return nil
	}
	if _, err := m.GroupID(host.Group); err != nil {
		return fmt.Errorf("the bundle is for %s, but this machine has no group %q, which gets the agent's socket. "+
			"Install %s's package first, or create the group and add the server's user to it", host.Product, host.Group, host.Product)
	}
	return nil
}

func checkCertificate(b *bundle.Bundle) error {
	cert, err := agent.ReadCertificate(agent.PEMFile{Label: "the bundle", Path: bundle.Cert, Text: b.Files[bundle.Cert]})
	switch now := time.Now().UTC(); {
	case err != nil:
		return err
	case now.After(cert.NotAfter):
		return fmt.Errorf("the bundle's certificate expired on %s; create a new bundle with chord-plugin init -renew",
			cert.NotAfter.Format(time.DateOnly))
	case now.Before(cert.NotBefore):
		return fmt.Errorf("the bundle was created at %s, but this machine's clock says %s; correct the clock that is wrong",
			b.Created.Format(time.RFC3339), now.Format(time.RFC3339))
	}
	return nil
}

// planBinary decides whether the binary has to be copied. It never replaces one, because that would be an upgrade.
func (p *Plan) planBinary() error {
	m, target := p.m, p.m.binary()
	if m.hasPackage() || m.Executable == m.path(target) {
		return nil
	}
	installed, err := os.ReadFile(m.path(target))
	if errors.Is(err, fs.ErrNotExist) {
		p.Binary = target
		return nil
	}
	if err != nil {
		return err
	}
	running, err := os.ReadFile(m.Executable)
	if err == nil && !bytes.Equal(installed, running) {
		return fmt.Errorf("%s is another build than this one. Run setup with that one, or first replace it: install %s %s",
			target, shell.Quote(m.Executable), target)
	}
	return err
}
