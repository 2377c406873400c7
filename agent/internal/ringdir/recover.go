package ringdir

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// lostCA is formatted with the CAFile of a lost directory.
const lostCA = `# The former CA begins here. Delete it only once all machines have installed a bundle with both CAs.
%s
# The former CA ends here.
`

// recoveredFiles are the files of a machine from which a directory can be rebuilt.
var recoveredFiles = []string{bundle.Record, bundle.Config, bundle.CA, bundle.BucketEnv, bundle.BucketCA}

// An Installed is what setup has written on one machine.
type Installed struct {
	manifest bundle.Manifest
	files    map[string][]byte
	settings map[string]string
}

// ReadInstalled reads a tar archive of a machine's bundle.ConfigDir.
func ReadInstalled(r io.Reader) (*Installed, error) {
	const advice = "create the archive with: sudo tar -C " + bundle.ConfigDir + " -c ."
	in := &Installed{files: map[string][]byte{}}
	for archive := tar.NewReader(r); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && header.Size <= maxTextFile && slices.Contains(recoveredFiles, path.Clean(header.Name)) {
			var content []byte
			content, err = io.ReadAll(archive)
			in.files[path.Clean(header.Name)] = textfile.Decode(content)
		}
		if err != nil {
			return nil, fmt.Errorf("%w; %s", err, advice)
		}
	}
	in.settings = bundle.SettingsIn(in.files[bundle.Config])
	invalid := json.Unmarshal(in.files[bundle.Record], &in.manifest)
	if invalid != nil || in.manifest.RingID == "" || len(in.settings) == 0 || in.files[bundle.CA] == nil {
		return nil, fmt.Errorf("it lacks a valid %s, %s or %s; %s", bundle.Record, bundle.Config, bundle.CA, advice)
	}
	return in, nil
}

// values returns the strings or the number of a setting.
func (in *Installed) values(setting string) (all []string) {
	text := strings.TrimSpace(strings.TrimPrefix(in.settings[setting], "["))
	if _, err := strconv.Atoi(text); err == nil {
		return []string{text}
	}
	for {
		quoted, err := strconv.QuotedPrefix(text)
		if err != nil {
			return all
		}
		value, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it.
		all = append(all, unescapeTemplates.Replace(value))
		text = strings.TrimLeft(text[len(quoted):], ", ")
	}
}

func (in *Installed) value(setting string) string { return strings.Join(in.values(setting), ",") }

// ring returns the machine's ring. The operator lists the machines, because the seeds lack their names, and may be out of date.
func (in *Installed) ring(listed []Machine) (*Ring, error) {
	m := in.manifest
	r := &Ring{Format: firstFormat, ID: m.RingID, Name: m.RingName, Host: m.Host, NAT: m.NAT, Recipient: in.value("snapshot_recipients")}
	if target := in.value("snapshot_dir"); backup.IsURL(target) {
		r.Bucket = target
	}
	if keep, err := strconv.Atoi(in.value("snapshot_keep")); err == nil {
		days, err := strconv.Atoi(in.value("snapshot_keep_days"))
		if err != nil && r.Bucket != "" {
			days = agent.BucketKeepDays
		}
		r.Retention = &Retention{Keep: keep, KeepDays: days}
	}
	own := Machine{Name: m.Machine, Address: m.Address, Zone: in.value("zone")}
	if !slices.ContainsFunc(listed, func(other Machine) bool { return other.named() == own }) {
		return nil, fmt.Errorf("-recover: list all machines with their names and zones, as sudo chord-plugin ring shows them "+
			"on any of them. The archive is of %s", own)
	}
	return r, nil
}

// inherit gives new secrets those that the machine has. Only the key of its CA is lost, so the ring trusts both CAs.
func (in *Installed) inherit(s *secrets) (err error) {
	s.ca = fmt.Appendf(s.ca, lostCA, strings.TrimSpace(string(in.files[bundle.CA])))
	s.gossipKey, s.token, s.bucketCA = in.value("gossip_key"), in.value("initial_management_token"), in.files[bundle.BucketCA]
	err = errors.Join(agent.CheckValue("gossip_key", s.gossipKey), agent.CheckValue("initial_management_token", s.token))
	if env := in.files[bundle.BucketEnv]; env != nil && err == nil {
		s.bucketEnv, err = ParseBucketEnv(bundle.BucketEnv, string(env))
	}
	if err != nil {
		return fmt.Errorf("-recover: %w; take the archive of a machine whose files you have not edited", err)
	}
	return nil
}

// history returns the history up to the machine's files.
func (in *Installed) history() bundle.History {
	h := bundle.History{}
	maps.Copy(h, in.manifest.History)
	h.Add(bundle.DigestsOf(in.manifest.RingID, in.files))
	return h
}
