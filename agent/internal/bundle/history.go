package bundle

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// A renewal must not undo a revocation, bring back a retired key, or drop credentials, even if it comes from an older or
// incomplete copy of init's directory. One rule covers all of those: the directory remembers each value that the guarded
// parts of its bundles have had. init refuses to return to an earlier value, and setup to replace one that the directory has
// never seen.

var (
	guardedFiles    = []string{CA, BucketEnv}
	guardedSettings = []string{
		"gossip_key", "initial_management_token", "snapshot_dir", "snapshot_keep", "snapshot_keep_days", "snapshot_recipients",
	}
	// assignment matches a setting, a variable or a directive of systemd, but not the last line of a PEM block.
	assignment = regexp.MustCompile(`(?m)^[ \t]*(\w+)[ \t]*=[ \t]*([^=\s].*)$`)
)

// SettingsIn returns the assignments in a file, with their values as they are written.
func SettingsIn(text []byte) map[string]string {
	settings := map[string]string{}
	for _, m := range assignment.FindAllStringSubmatch(string(textfile.Decode(text)), -1) {
		settings[m[1]] = strings.TrimSpace(m[2])
	}
	return settings
}

// Digests has a digest of each guarded part, by the name of its file or setting. It is empty for a part that is absent.
type Digests map[string]string

// DigestsOf returns the digests of the files of a ring's bundle.
func DigestsOf(ringID string, files map[string][]byte) Digests {
	const digestBytes = 12
	digests, settings := Digests{}, SettingsIn(files[Config])
	add := func(part, value string) {
		digests[part] = ""
		if value != "" {
			sum := sha256.Sum256([]byte(ringID + value))
			digests[part] = hex.EncodeToString(sum[:digestBytes])
		}
	}
	for _, name := range guardedFiles {
		add(name, string(files[name]))
	}
	for _, name := range guardedSettings {
		add(name, settings[name])
	}
	return digests
}

// A History has the digests that each guarded part has had, oldest first.
type History map[string][]string

// Add records the current digests.
func (h History) Add(current Digests) {
	for part, digest := range current {
		if h.last(part) != digest {
			h[part] = append(h[part], digest)
		}
	}
}

func (h History) last(part string) string {
	if len(h[part]) == 0 {
		return ""
	}
	return h[part][len(h[part])-1]
}

// Reverted returns the parts that have vanished, or returned to an earlier value.
func (h History) Reverted(current Digests) (parts []string) {
	for _, part := range slices.Sorted(maps.Keys(current)) {
		digest := current[part]
		if digest != h.last(part) && (digest == "" || slices.Contains(h[part], digest)) {
			parts = append(parts, part)
		}
	}
	return parts
}

// Unseen returns the parts in which next would replace an installed value that its history has not seen. known is the
// history that came with those values. It shows whether the other has missed a return to an earlier value.
func (h History) Unseen(next, installed Digests, known History) (parts []string) {
	for _, part := range slices.Sorted(maps.Keys(installed)) {
		digest := installed[part]
		isReplaced := digest != "" && digest != next[part]
		if isReplaced && (!slices.Contains(h[part], digest) || len(h[part]) < len(known[part])) {
			parts = append(parts, part)
		}
	}
	return parts
}
