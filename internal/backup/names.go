package backup

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

const (
	// StampLayout is the layout of timestamps in file names. Its lexical order is chronological.
	StampLayout = "20060102T150405Z"
	// ringDigits is how much of the ring's ID is in a file's name.
	ringDigits = 8
	// encryptedSuffix ends the names of encrypted files.
	encryptedSuffix = ".age"
	// stampAndTag matches the part of a name that differs between the files of a series. Files from before 0.5.0
	// have no tag.
	stampAndTag = `(\d{8}T\d{6}Z)(?:-([a-z2-7]{8}))?`
)

var (
	// unportable matches the characters of a ring's name that some file systems, shells or URLs treat specially.
	unportable = regexp.MustCompile(`[^A-Za-z0-9._-]`)
	// ringInName captures the ring's ID and name in a file of any series.
	ringInName = regexp.MustCompile(`-([0-9a-f]{8}(?:-.+)?)-` + stampAndTag + `(?:\.|$)`)
)

// CheckName returns an error if a file would look encrypted without being so.
func CheckName(name string, recipients Recipients) error {
	if len(recipients) == 0 && strings.EqualFold(path.Ext(name), encryptedSuffix) {
		return fmt.Errorf("%s would not be encrypted, although its name ends in %s", name, encryptedSuffix)
	}
	return nil
}

// RingOf returns the ID and the name of the ring as a series has put them into a file's name, or "".
func RingOf(name string) string {
	if m := ringInName.FindStringSubmatch(name); m != nil {
		return m[1]
	}
	return ""
}

// fileNames describes the names that a series gives to one ring's files: HEAD-[ID-[RING_NAME-]]STAMP-TAG.EXT[.age].
type fileNames struct {
	head, ring, tail string
	// id is the part of ring that files from before 0.5.0 have, if their name has a ring.
	id string
	// pattern matches these names, also from before encryption was turned on or off. Its ring is anything.
	pattern *regexp.Regexp
}

// fileName is a name that matches fileNames.pattern, with its variable parts.
type fileName struct{ name, ring, stamp, tag string }

func (s *Series) namesOf(info *snapfile.Info) fileNames {
	name, suffix := s.Name, ""
	if len(s.Recipients) > 0 {
		name, suffix = strings.TrimSuffix(name, encryptedSuffix), encryptedSuffix
	}
	ext := path.Ext(name)
	names := fileNames{head: strings.TrimSuffix(name, ext) + "-", tail: ext + suffix}
	names.id = fmt.Sprintf("%.*s-", ringDigits, info.RingID)
	if s.NameRing || suffix != "" {
		names.ring = RingLabel(info.RingID, info.RingName) + "-"
	}
	quote := func(text string) string { return regexp.QuoteMeta(string([]rune(text))) } // a pattern must be UTF-8
	names.pattern = regexp.MustCompile(
		fmt.Sprintf(`^%s(.*)%s%s(?:%s)?$`, quote(names.head), stampAndTag, quote(ext), quote(encryptedSuffix)))
	return names
}

// RingLabel returns the RingOf a ring's scheduled files.
func RingLabel(id, name string) string {
	label := fmt.Sprintf("%.*s", ringDigits, id)
	if name == "" {
		return label
	}
	return label + "-" + unportable.ReplaceAllString(name, "_")
}

func (n fileNames) of(stamp, tag string) fileName {
	return fileName{name: n.head + n.ring + stamp + "-" + tag + n.tail, ring: n.ring, stamp: stamp, tag: tag}
}

func (n fileNames) parse(name string) (_ fileName, ok bool) {
	m := n.pattern.FindStringSubmatch(name)
	if m == nil {
		return fileName{}, false
	}
	// The ring's commands share a ledger, so only the name tells ring-daily.snap's files from those of ring.snap.
	if m[1] != "" && !strings.HasPrefix(m[1], n.id) {
		return fileName{}, false
	}
	return fileName{name: name, ring: m[1], stamp: m[2], tag: m[3]}, true
}
