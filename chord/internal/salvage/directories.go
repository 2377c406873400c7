package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
)

type directory struct {
	*store.Remains
	path string
	// trusted means that the directory is a witness outside its holes.
	trusted bool
	// voted holds the cells of its open votes that commit, sorted by key.
	voted []votedCell
}

type votedCell struct {
	key  string
	cell register.Cell
}

func (d *directory) intactAt(key string) bool {
	return d.trusted && !slices.ContainsFunc(d.Holes, func(h [2]string) bool { return h[0] <= key && (h[1] == "" || key < h[1]) })
}

func (s *salvager) open(ctx context.Context, paths []string) error {
	for _, path := range paths {
		r, err := store.OpenRemains(ctx, path)
		if err != nil {
			return err
		}
		s.dirs = append(s.dirs, &directory{Remains: r, path: path})
	}
	return nil
}

func (s *salvager) close() {
	for _, d := range s.dirs {
		d.Close()
	}
}

// chooseConfiguration finds the newest configuration, and rejects directories that do not belong together.
func (s *salvager) chooseConfiguration() error {
	for i, d := range s.dirs {
		for _, o := range s.dirs[:i] {
			switch a, b := o.Configuration, d.Configuration; {
			case a == nil || b == nil:
			case a.RingID != b.RingID:
				return fmt.Errorf("%s belongs to ring %s, and %s to ring %s; specify the directories of one ring", o.path, a.RingID, d.path, b.RingID)
			case a.Epoch == b.Epoch && !bytes.Equal(a.Encode(), b.Encode()):
				return fmt.Errorf("%s and %s have different configurations for epoch %d, so a forced removal has split the ring; salvage each side separately", o.path, d.path, a.Epoch)
			case o.ID == d.ID && o.State == d.State && o.Lost == nil && d.Lost == nil && slices.Equal(o.Holes, d.Holes):
				return fmt.Errorf("%s and %s hold the same state of one member; specify only one of them", o.path, d.path)
			}
		}
		if c := d.Configuration; c != nil && (s.conf == nil || c.Epoch > s.conf.Epoch) {
			s.conf = c
		}
	}
	if s.conf != nil {
		s.placement = ring.NewPlacement(s.conf)
		return nil
	}
	errFound := errors.New("found a cell")
	switch err := s.merge(ringkeys.FirstHostKey, "", func(string, []replica) error { return errFound }); err {
	case errFound:
		return nil
	case nil:
		return errors.New("the directories hold no readable configuration and no keys; add those of other members, or stores that were set aside, such as damaged-1")
	default:
		return err
	}
}

// judgeDirectories decides which directories are trusted, and describes each.
func (s *salvager) judgeDirectories() error {
	for _, d := range s.dirs {
		subject, state := d.path, "intact"
		if c := d.Configuration; c != nil {
			if m, ok := c.Member(d.ID); ok {
				subject += fmt.Sprintf(" (member %q, epoch %d)", m.Name, c.Epoch)
			}
		}
		why := s.distrust(d)
		if d.trusted = why == ""; !d.trusted {
			state = "counts in no quorum: " + why
		} else if len(d.Holes) > 0 {
			state = "has damaged blocks, and counts only for the keys outside them"
		}
		s.report(Finding{Subject: subject, Problem: state})
	}
	return nil
}

// distrust returns why a directory may lack what its member has acknowledged, or hold what the ring has deleted.
func (s *salvager) distrust(d *directory) string {
	switch {
	case d.Lost != nil && d.Configuration == nil:
		return d.Lost.Error() + "; its ring is unknown"
	case d.Lost != nil:
		return d.Lost.Error()
	case d.Configuration == nil:
		return "it has not joined a ring"
	}
	if _, ok := s.conf.Member(d.ID); !ok {
		return fmt.Sprintf("it is not a member in epoch %d", s.conf.Epoch)
	}
	// It takes more than one epoch to lose a key and to own it again.
	if behind := s.conf.Epoch - d.Configuration.Epoch; behind > 1 || behind == 1 && s.conf.Forced {
		return fmt.Sprintf("it has missed the ring changes up to epoch %d", s.conf.Epoch)
	}
	for _, o := range s.dirs {
		seen := o.Peers[d.ID]
		if o.ID == d.ID {
			seen = o.State
		}
		if seen.Boot > d.State.Boot || seen.Progress > d.State.Progress {
			return fmt.Sprintf("it is an old copy; %s knows of a later state", o.path)
		}
	}
	return ""
}

// judgeRing reports the doubts that concern more than one key.
func (s *salvager) judgeRing() error {
	const effect = "keys may be missing or outdated, deleted keys may be back, and transactions may be incomplete"
	if s.conf == nil {
		s.doubt("all keys", "no configuration is left; "+effect)
		return nil
	}
	if s.conf.Restoring != "" {
		s.doubt("all keys", "a restore had not finished, so the ring held only a part of the old or the new keys; prefer the snapshot that was being restored")
	}
	if s.conf.BeingForced() {
		s.doubt("all keys", "a forced removal had not finished; "+effect)
	}
	d, _, err := s.lookUp(ringkeys.Configuration)
	if err != nil {
		return err
	}
	if next, err := ring.DecodeConfiguration(d.value.Data); err == nil && next.Epoch > s.conf.Epoch {
		if missing := s.missingAt(next, ringkeys.Configuration); missing != "" {
			s.doubt("all keys", fmt.Sprintf("the ring may have continued in epoch %d with %s; %s", next.Epoch, missing, effect))
		}
	}
	bounds := []string{""}
	for _, d := range s.dirs {
		for _, h := range d.Holes {
			bounds = append(bounds, h[:]...)
		}
	}
	slices.Sort(bounds)
	bounds = slices.CompactFunc(bounds, func(a, b string) bool { return s.missingAt(s.conf, a) == s.missingAt(s.conf, b) })
	for i, to := range slices.Concat(bounds[1:], []string{""}) {
		if missing := s.missingAt(s.conf, bounds[i]); missing != "" {
			s.doubt(describeRange(bounds[i], to), fmt.Sprintf("no quorum of intact copies without %s; %s", missing, effect))
		}
	}
	return nil
}

// missingAt names the members that are not intact at a key, unless the others cover the ring. During a ring
// change, every chosen value is at a majority of Old.
func (s *salvager) missingAt(conf *ring.Configuration, key string) string {
	intact := func(m ring.Member) bool {
		return slices.ContainsFunc(s.dirs, func(d *directory) bool { return d.ID == m.ID && d.intactAt(key) })
	}
	side := conf.Sides()[0]
	if side.Covers(intact) {
		return ""
	}
	var names []string
	for _, m := range side.Members {
		if !intact(m) {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

func describeRange(from, to string) string {
	text := "all keys"
	if from < prefixEnd(ringkeys.AccessPrefix) && (to == "" || to > ringkeys.AccessPrefix) {
		text = "ACL records and all keys"
	}
	if after, ok := strings.CutSuffix(from, "\x00"); ok {
		text += fmt.Sprintf(" after %q", after)
	} else if from != "" {
		text += fmt.Sprintf(" from %q", from)
	}
	if to != "" {
		text += fmt.Sprintf(" up to %q", strings.TrimSuffix(to, "\x00"))
	}
	return text
}
