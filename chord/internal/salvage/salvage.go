package salvage

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// Finding is one line of the report.
type Finding struct {
	// Doubt is set if the snapshot may be wrong because of it. Other findings describe the directories.
	Doubt            bool
	Subject, Problem string
}

// salvager reads the directories of one ring. It implements ringadmin.Instance.
type salvager struct {
	dirs []*directory
	// conf is the newest configuration. It and placement are nil if no directory has one left.
	conf      *ring.Configuration
	placement *ring.Placement
	fences    register.Fences
	outcomes  map[register.TxnID]outcome
	report    func(Finding)
	at        time.Time
}

// Write writes a snapshot of the directories to w, and calls report for each finding. version is the program's.
func Write(ctx context.Context, w io.Writer, paths []string, version string, report func(Finding)) error {
	s := &salvager{report: report, at: time.Now(), fences: register.Fences{}, outcomes: map[register.TxnID]outcome{}}
	defer s.close()
	if err := s.open(ctx, paths); err != nil {
		return err
	}
	for _, step := range []func() error{s.chooseConfiguration, s.judgeDirectories, s.judgeRing, s.loadFences, s.settleVotes} {
		if err := step(); err != nil {
			return err
		}
	}
	src := &snapfile.Source{Instance: s, Info: snapfile.Info{Agent: version}}
	if s.conf != nil {
		src.RingID = string(s.conf.RingID)
	}
	err := s.eachValue(ringkeys.AccessPrefix, prefixEnd(ringkeys.AccessPrefix), true, func(key string, v *register.Value) error {
		src.Records = append(src.Records, &jsonl.Entry{Key: strings.TrimPrefix(key, ringkeys.AccessPrefix), Value: v.Data, Record: true})
		return nil
	})
	if err != nil {
		return err
	}
	if s.conf != nil && s.conf.ACLs {
		src.Records = withACLState(src.Records)
	}
	return src.Write(w)
}

// withACLState returns sorted records that include the one that enables ACLs, even if it was lost.
func withACLState(records []*jsonl.Entry) []*jsonl.Entry {
	i, found := slices.BinarySearchFunc(records, ringkeys.ACLState, func(e *jsonl.Entry, name string) int { return strings.Compare(e.Key, name) })
	if found {
		return records
	}
	return slices.Insert(records, i, &jsonl.Entry{Key: ringkeys.ACLState, Value: []byte("{}"), Record: true})
}

// At returns the time of the salvage. The members' own clocks may have been wrong.
func (s *salvager) At() time.Time { return s.at }

// Each reports doubts only in the pass with values, which a snapshot makes once.
func (s *salvager) Each(prefix string, values bool, take func(*ringadmin.InstantEntry) error) error {
	return s.eachValue(max(prefix, ringkeys.FirstHostKey), prefixEnd(prefix), values, func(key string, v *register.Value) error {
		e := &ringadmin.InstantEntry{Size: len(v.Data), Fleeting: v.Holder() != "" && v.Delete}
		if e.Key, e.Flags, e.ExpiresAfter = key, v.Flags, v.Expires; values {
			e.Value = v.Data
		}
		return take(e)
	})
}

// eachValue calls take for each key in [from, to) that exists once its intent is resolved.
func (s *salvager) eachValue(from, to string, report bool, take func(key string, v *register.Value) error) error {
	return s.merge(from, to, func(key string, copies []replica) error {
		d := s.decide(key, copies)
		if err := s.resolveIntent(&d); err != nil {
			return err
		}
		if report && len(d.doubts) > 0 {
			s.doubt(describeKey(key), strings.Join(d.doubts, "; "))
		}
		if !d.value.Live {
			return nil
		}
		return take(key, &d.value)
	})
}

func (s *salvager) doubt(subject, problem string) { s.report(Finding{true, subject, problem}) }

func describeKey(key string) string {
	if name, ok := strings.CutPrefix(key, ringkeys.AccessPrefix); ok {
		return fmt.Sprintf("ACL record %q", name)
	}
	return fmt.Sprintf("key %q", key)
}

// prefixEnd returns the first key after all keys with the prefix, or "" if there is none.
func prefixEnd(prefix string) string {
	for end := []byte(prefix); len(end) > 0; end = end[:len(end)-1] {
		if end[len(end)-1]++; end[len(end)-1] != 0 {
			return string(end)
		}
	}
	return ""
}
