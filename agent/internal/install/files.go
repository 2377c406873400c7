package install

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

// Where the package has its binary, and where Install puts one without the package.
const (
	packagedBinary = "/usr/bin/chord-plugin"
	localBinary    = "/usr/local/bin/chord-plugin"
)

const unitDir = "/etc/systemd/system"

// packagedUnits are the places of the package's unit file.
var packagedUnits = []string{"/lib/systemd/system/" + Service, "/usr/lib/systemd/system/" + Service}

// The modes of files that anyone, also the agent, or only systemd may read.
const (
	forAll     fs.FileMode = 0o644
	forAgent   fs.FileMode = 0o640
	forSystemd fs.FileMode = 0o600
)

// A File is one that Install writes.
type File struct {
	Path    string
	Mode    fs.FileMode
	State   State
	content []byte
	// isOptional is set for a unit that the agent does not need. The operator's own version of it simply stays.
	isOptional bool
}

// A State says what Install does with a file.
type State string

// The values of State.
const (
	Created   State = "created"
	Updated   State = "updated"
	Unchanged State = "unchanged"
	// Kept is a file that has been edited, and stays as it is.
	Kept State = "kept"
	// Removed is a file of an earlier bundle that this one lacks.
	Removed State = "removed"
)

var (
	secretSettings = regexp.MustCompile(`(?m)^((?:secret|gossip_key|initial_management_token) *= *).*$`)
	variableValues = regexp.MustCompile(`(?m)^([^=\n]*=).*$`)
)

// Shown returns the file's content without secrets.
func (f File) Shown() []byte {
	switch path.Base(f.Path) {
	case bundle.Key:
		return []byte("[hidden]\n")
	case bundle.BucketEnv:
		return variableValues.ReplaceAll(f.content, []byte("${1}[hidden]"))
	}
	return secretSettings.ReplaceAll(f.content, []byte("${1}[hidden]"))
}

func (m *Machine) hasPackage() bool { return slices.ContainsFunc(packagedUnits, m.has) }

// binary returns the path from which the service runs without the package.
func (m *Machine) binary() string {
	if m.Executable == m.path(packagedBinary) {
		return packagedBinary
	}
	return localBinary
}

// filesOf returns the files that a bundle needs on this machine.
func (m *Machine) filesOf(b *bundle.Bundle) []File {
	var files []File
	add := func(name string, mode fs.FileMode, content []byte) {
		files = append(files, File{Path: name, Mode: mode, content: content})
	}
	for _, name := range []string{bundle.Config, bundle.CA, bundle.Cert, bundle.Key} {
		add(path.Join(bundle.ConfigDir, name), forAgent, b.Files[name])
	}
	if !m.hasPackage() {
		for _, name := range slices.Sorted(maps.Keys(m.Units)) {
			add(path.Join(unitDir, name), forAll, bytes.ReplaceAll(m.Units[name], []byte(packagedBinary), []byte(m.binary())))
			files[len(files)-1].isOptional = name != Service
		}
	}
	if ca, ok := b.Files[bundle.BucketCA]; ok {
		add(path.Join(bundle.ConfigDir, bundle.BucketCA), forAgent, ca)
	}
	if env, ok := b.Files[bundle.BucketEnv]; ok {
		name := path.Join(bundle.ConfigDir, bundle.BucketEnv)
		add(name, forSystemd, env)
		add(path.Join(unitDir, Service+".d", "setup-bucket.conf"), forAll, fmt.Appendf(nil, bucketDropIn, name))
	}
	if host, ok := bundle.Hosts[b.Host]; ok {
		add(path.Join(unitDir, Service+".d", "setup-server.conf"), forAll, fmt.Appendf(nil, agentDropIn, host.Unit, host.Group))
		add(path.Join(unitDir, host.Unit+".d", "chord-plugin.conf"), forAll, []byte(serverDropIn))
	}
	return files
}

const bucketDropIn = `# chord-plugin setup has written this file.
[Service]
EnvironmentFile=%s
`

const agentDropIn = `# chord-plugin setup has written this file.
[Unit]
# The agent starts before the server, and stops after it. The server must not require the
# agent, or restarting the agent would seal it.
Before=%s

[Service]
# The agent gives its socket to this group.
SupplementaryGroups=%s
`

const serverDropIn = `# chord-plugin setup has written this file.
[Unit]
# The server exits if it finds no socket. It must keep trying while its agent is late at boot.
StartLimitIntervalSec=0
`
