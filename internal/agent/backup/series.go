package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

const (
	// StampLayout is the layout of timestamps in file names. Its lexical order is chronological.
	StampLayout = "20060102T150405Z"
	// ringDigits is how much of the ring's ID is in a file's name.
	ringDigits = 8
	// encryptedSuffix ends the names of encrypted files.
	encryptedSuffix = ".age"
)

// Series saves snapshots under names that differ in their timestamp, and deletes the oldest ones.
//
// It deletes only the files of the ring whose snapshot it has just saved. A new, empty ring that is started
// after a disaster therefore never deletes the snapshots that it is about to be restored from.
type Series struct {
	Source Source
	Store  Store
	// Name is the name of the files without a timestamp, such as ring.snap.
	Name string
	// NameRing puts the ring's ID into the names. Encrypted files always have it, because nothing else could
	// tell their ring.
	NameRing   bool
	Recipients Recipients
	// Keep is the number of files that remain after a save, or 0 for all.
	Keep int
}

// Saved describes a snapshot that a Series has saved.
type Saved struct {
	backend.SavedSnapshot
	Info *snapfile.Info
	// PruneError is set if old files could not be deleted.
	PruneError error
}

// Save saves and verifies one snapshot, and then deletes the oldest ones.
func (s *Series) Save(ctx context.Context) (saved Saved, err error) {
	began := time.Now().UTC()
	err = s.Source(ctx, func(ctx context.Context, from io.Reader) error {
		var head bytes.Buffer
		in := &stickyReader{r: from}
		info, err := snapfile.ReadInfo(io.TeeReader(in, &head))
		if err != nil {
			return in.causeOr(err)
		}
		names := s.namesOf(info.RingID)
		name := names.at(began)
		earlier := func(other string) bool { return names.pattern.MatchString(other) && names.compare(other, name) < 0 }
		// On a disk, leftovers may take the space that this file needs. In a bucket, they may be the upload of a
		// slower node, which must not be aborted until there is a newer snapshot.
		if _, local := s.Store.(*Directory); local {
			_ = s.Store.RemoveUnfinished(ctx, earlier) // repeated below
		}
		// Overwriting needs no hard links, which some network file systems lack. It is safe if the name is this ring's.
		if info, err = Put(ctx, s.Store, name, names.ring != "", io.MultiReader(&head, in), s.Recipients); err != nil {
			return err
		}
		saved = Saved{Info: info, SavedSnapshot: backend.SavedSnapshot{Time: began, File: s.Store.Path(name), Keys: info.Keys, Encrypted: len(s.Recipients) > 0}}
		if err := errors.Join(s.prune(ctx, names, name, info.RingID), s.Store.RemoveUnfinished(ctx, earlier)); err != nil {
			saved.PruneError = fmt.Errorf("delete old snapshots: %w", err)
		}
		return nil
	})
	return saved, err
}

// prune deletes all but Keep of a ring's files. It keeps latest, even if a wrong clock has given other files
// later names, and otherwise the newest.
func (s *Series) prune(ctx context.Context, names fileNames, latest, ringID string) error {
	if s.Keep == 0 {
		return nil
	}
	files, err := s.Store.List(ctx, names.head)
	if err != nil {
		return err
	}
	var own []string
	for _, f := range files {
		m := names.pattern.FindStringSubmatch(f.Name)
		if m != nil && f.Name != latest && (m[1] != "" || s.isOfRing(ctx, f.Name, ringID)) {
			own = append(own, f.Name)
		}
	}
	slices.SortFunc(own, names.compare)
	for _, name := range own[:max(0, len(own)-(s.Keep-1))] {
		err = errors.Join(err, s.Store.Remove(ctx, name))
	}
	return err
}

// isOfRing reports whether a file's metadata can be read and names the ring.
func (s *Series) isOfRing(ctx context.Context, name, ringID string) bool {
	f, err := s.Store.Open(ctx, name)
	if err != nil {
		return false
	}
	defer f.Close() // read-only
	info, err := snapfile.ReadInfo(f)
	return err == nil && info.RingID == ringID
}

// fileNames describes the names that a series gives to one ring's files.
type fileNames struct {
	head, ring, tail string
	// pattern matches these names, also from before encryption was turned on or off. It captures the ring's
	// ID, if the name has one, and the timestamp.
	pattern *regexp.Regexp
}

func (s *Series) namesOf(ringID string) fileNames {
	name, suffix := s.Name, ""
	if len(s.Recipients) > 0 {
		name, suffix = strings.TrimSuffix(name, encryptedSuffix), encryptedSuffix
	}
	ext, ring := path.Ext(name), fmt.Sprintf("%.*s-", ringDigits, ringID)
	names := fileNames{head: strings.TrimSuffix(name, ext) + "-", tail: ext + suffix}
	if s.NameRing || suffix != "" {
		names.ring = ring
	}
	quote := func(text string) string { return regexp.QuoteMeta(string([]rune(text))) } // a pattern must be UTF-8
	if ring = quote(ring); !s.NameRing {
		ring += "|"
	}
	names.pattern = regexp.MustCompile(fmt.Sprintf(`^%s(%s)(\d{8}T\d{6}Z)%s(?:%s)?$`, quote(names.head), ring, quote(ext), quote(encryptedSuffix)))
	return names
}

func (n fileNames) at(t time.Time) string { return n.head + n.ring + t.Format(StampLayout) + n.tail }

// compare orders two names that match the pattern by their timestamps.
func (n fileNames) compare(a, b string) int {
	return strings.Compare(n.pattern.FindStringSubmatch(a)[2], n.pattern.FindStringSubmatch(b)[2])
}
