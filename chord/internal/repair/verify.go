package repair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

const (
	// verifyLimit is the maximum number of keys in a page of Verify.
	verifyLimit = 10000
	// verifyMinKeys is the minimum number of keys requested from each member, unless the page is smaller.
	verifyMinKeys = 100
	// verifyChecks is how many times differing keys are checked, because a write may be in flight.
	// verifyDelay is the time between checks.
	verifyChecks = 4
	verifyDelay  = 250 * time.Millisecond
	// verifyRepairTries is how many times Verify tries to repair them.
	verifyRepairTries = 3
	// verifyEpochTries is how many times a member may answer from another epoch before it counts as silent.
	verifyEpochTries = 20
)

// A survey compares the owners' copies over a range of keys.
type survey struct {
	epoch    uint64
	names    map[ring.Node]string // member names
	silent   map[ring.Node]bool
	keys     int
	internal int        // how many of the keys are the ring's own records
	findings []*finding // in key order
	next     string
	more     bool
}

// A finding is a key for which some owners lack the newest copy or did not answer.
type finding struct {
	key    string
	newest antientropy.CellState
	holder ring.Node // an owner that has newest
	lags   []lag
	copies int
	owners int
}

// A lag is an owner that lacks the newest copy.
type lag struct {
	owner  ring.Node
	has    antientropy.CellState
	silent bool
}

// lagging reports whether an owner that answered lacks the newest copy.
func (f *finding) lagging() bool {
	return slices.ContainsFunc(f.lags, func(l lag) bool { return !l.silent })
}

func anyLagging(findings []*finding) bool { return slices.ContainsFunc(findings, (*finding).lagging) }

// Verify compares the owners' copies for one page of keys, and repairs them if q asks for it. See
// ringadmin.Admin.
func (r *Repairer) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	if q.Limit < 0 {
		return nil, backend.Errorf(backend.Invalid, "", "limit: got %d; must be between 1 and %d, or 0 for %d", q.Limit, verifyLimit, verifyLimit)
	}
	limit := q.Limit
	if limit == 0 || limit > verifyLimit {
		limit = verifyLimit
	}
	if _, err := r.core.WaitReady(ctx, ""); err != nil {
		return nil, err
	}
	ctx, cancel := core.WithDeadline(ctx)
	defer cancel()
	var disks []ringadmin.DiskReport
	if q.After == "" {
		disks = r.verifyDisks(ctx, true)
	}
	s, err := r.survey(ctx, q.After, "", limit)
	if err != nil {
		return nil, err
	}
	if q.After != "" && !s.more {
		disks = r.verifyDisks(ctx, false)
	}
	v := verification{repairer: r, after: q.After, limit: limit}
	if s.more {
		v.upTo = s.next
	}
	page := &ringadmin.VerifyPage{Keys: s.keys, Internal: s.internal, More: s.more}
	if s.more {
		page.Next = s.next
	}
	for check := 1; check < verifyChecks && anyLagging(s.findings); check++ {
		if s, err = v.recheck(ctx, s, true); err != nil {
			return nil, err
		}
	}
	var failed map[string]string
	if q.Repair && anyLagging(s.findings) {
		before := countLagging(s.findings)
		if s, failed, err = v.repair(ctx, s); err != nil {
			return nil, err
		}
		page.Repaired = before - countLagging(s.findings)
	}
	for node := range s.silent {
		page.Silent = append(page.Silent, s.names[node])
	}
	slices.Sort(page.Silent)
	for _, d := range disks {
		if d.Running || len(d.Damaged)+len(d.Repaired) > 0 || !slices.Contains(page.Silent, d.Member) {
			page.Disks = append(page.Disks, d)
		}
	}
	for _, f := range s.findings {
		if f.lagging() { // silent members are listed once, in page.Silent
			page.Problems = append(page.Problems, f.problem(s, q.Repair, failed[f.key]))
		}
	}
	return page, nil
}

// countLagging counts the keys for which an owner that answered lacks the newest copy.
func countLagging(findings []*finding) (n int) {
	for _, f := range findings {
		if f.lagging() {
			n++
		}
	}
	return n
}

// problem converts the finding for the report.
func (f *finding) problem(s *survey, repaired bool, failed string) ringadmin.KeyProblem {
	p := ringadmin.KeyProblem{Key: f.key, Copies: f.copies, Owners: f.owners}
	for _, l := range f.lags {
		switch {
		case l.silent:
		case l.has.Accepted.IsZero():
			p.Missing = append(p.Missing, s.names[l.owner])
		default:
			p.Behind = append(p.Behind, s.names[l.owner])
		}
	}
	slices.Sort(p.Missing)
	slices.Sort(p.Behind)
	if repaired {
		if p.Error = failed; failed == "" {
			p.Error = "the newest copy was sent to the owners, but they still lack it"
		}
	}
	return p
}

// A verification rechecks and repairs one page of keys.
type verification struct {
	repairer    *Repairer
	after, upTo string // an empty upTo means the last key
	limit       int
}

// recheck waits for verifyDelay and surveys the earlier findings again. With unchangedOnly it keeps only
// the owners whose copy is the same as before, since a changed copy indicates a write in flight.
func (v *verification) recheck(ctx context.Context, before *survey, unchangedOnly bool) (*survey, error) {
	if core.Sleep(ctx, verifyDelay) != nil {
		return nil, v.repairer.core.CheckOpen(ctx, "")
	}
	earlier := make(map[string]*finding, len(before.findings))
	for _, f := range before.findings {
		earlier[f.key] = f
	}
	var merged *survey
	for after, more := v.after, true; more; {
		s, err := v.repairer.survey(ctx, after, v.upTo, v.limit)
		if err != nil {
			return nil, err
		}
		s.findings = slices.DeleteFunc(s.findings, func(f *finding) bool {
			if was := earlier[f.key]; unchangedOnly {
				f.keepUnchanged(was)
			} else if was == nil {
				f.lags = nil
			}
			return len(f.lags) == 0
		})
		after, more = s.next, s.more
		if merged != nil {
			s.findings = append(merged.findings, s.findings...)
			maps.Copy(s.silent, merged.silent)
			maps.Copy(s.names, merged.names)
		}
		merged = s
	}
	return merged, nil
}

// keepUnchanged keeps the owners that are silent, and those that were already lagging in an earlier check
// and still have the same copy.
func (f *finding) keepUnchanged(was *finding) {
	f.lags = slices.DeleteFunc(f.lags, func(l lag) bool {
		return !l.silent && (was == nil || !slices.Contains(was.lags, l))
	})
}

// repair sends the newest copies to the lagging owners. It returns the remaining findings and, by key, why
// the repair failed.
func (v *verification) repair(ctx context.Context, s *survey) (*survey, map[string]string, error) {
	type way struct{ from, to ring.Node }
	failed := map[string]string{}
	for try := 0; try < verifyRepairTries && anyLagging(s.findings); try++ {
		clear(failed)
		plan := map[way][]string{}
		for _, f := range s.findings {
			for _, l := range f.lags {
				if !l.silent {
					w := way{f.holder, l.owner}
					plan[w] = append(plan[w], f.key)
				}
			}
		}
		for w, keys := range plan {
			_, refused, err := v.repairer.CopyKeys(ctx, s.epoch, w.from, w.to, keys, v.repairer.limit)
			if err != nil {
				for _, key := range keys {
					failed[key] = fmt.Sprintf("copying from %q to %q: %v", s.names[w.from], s.names[w.to], err)
				}
			}
			for key, outcome := range refused {
				failed[key] = fmt.Sprintf("copying from %q to %q: %v", s.names[w.from], s.names[w.to], outcome)
			}
		}
		var err error
		if s, err = v.recheck(ctx, s, false); err != nil {
			return nil, nil, err
		}
	}
	return s, failed, nil
}

// survey asks all members for their keys after a key. It covers at most limit keys, and stops at upTo
// unless that is empty.
func (r *Repairer) survey(ctx context.Context, after, upTo string, limit int) (*survey, error) {
	for try := 1; ; try++ {
		if err := r.core.CheckOpen(ctx, ""); err != nil {
			return nil, err
		}
		st := r.core.State()
		pages, wrongEpoch := r.requestPages(ctx, st, PageRequest{
			Epoch: st.Placement.Configuration().Epoch, For: r.core.ID.Bytes(), Which: SelectAll, After: after, UpTo: upTo, Limit: limit,
		})
		if wrongEpoch && try < verifyEpochTries {
			_ = core.Sleep(ctx, core.ReconfigPollInterval) // CheckOpen above reports the end of ctx
			continue
		}
		if err := r.core.CheckOpen(ctx, ""); err != nil {
			return nil, err
		}
		if len(pages) == 0 && !r.core.Damaged() { // otherwise the report names the damage
			return nil, backend.Errorf(backend.NoQuorum, "", "no member of the ring answers")
		}
		return newSurvey(st, pages, after, limit), nil
	}
}

// requestPages requests a page from all members concurrently and returns the replies. wrongEpoch reports
// whether any member is in another epoch.
func (r *Repairer) requestPages(ctx context.Context, st *core.RingState, req PageRequest) (pages map[ring.Node]*PageReply, wrongEpoch bool) {
	members := st.Placement.Configuration().All()
	// A key has few owners, so all replies together are a small multiple of the page.
	req.Limit = min(req.Limit, max(req.Limit*ring.MaxReplicas/len(members), verifyMinKeys))
	ctx, cancel := context.WithTimeout(ctx, core.PageTimeout)
	defer cancel()
	pages = map[ring.Node]*PageReply{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() {
			page := &PageReply{}
			err := r.core.Mesh.Call(ctx, m.ID.Node(), core.CallPage, &req, page)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				pages[m.ID.Node()] = page
			}
			wrongEpoch = wrongEpoch || errors.Is(err, &mesh.RemoteError{Code: core.CodeStaleEpoch})
		})
	}
	wg.Wait()
	return pages, wrongEpoch
}

// newSurvey merges the replies, up to the last key that all of them cover.
func newSurvey(st *core.RingState, pages map[ring.Node]*PageReply, after string, limit int) *survey {
	conf := st.Placement.Configuration()
	s := &survey{epoch: conf.Epoch, names: map[ring.Node]string{}, silent: map[ring.Node]bool{}, next: after}
	for _, m := range conf.All() {
		s.names[m.ID.Node()] = m.Name
		page := pages[m.ID.Node()]
		if page == nil {
			s.silent[m.ID.Node()] = true
		} else if page.More && (!s.more || page.Next < s.next) {
			s.next, s.more = page.Next, true
		}
	}
	copies := map[string]map[ring.Node]antientropy.CellState{}
	for node, page := range pages {
		for i := range page.Copies {
			c := &page.Copies[i]
			if s.more && c.Key > s.next {
				break
			}
			if copies[c.Key] == nil {
				copies[c.Key] = map[ring.Node]antientropy.CellState{}
			}
			copies[c.Key][node] = c.State()
		}
	}
	keys := slices.Sorted(maps.Keys(copies))
	if len(keys) > limit {
		keys = keys[:limit]
		s.next, s.more = keys[limit-1], true
	}
	for _, key := range keys {
		f, known := s.compareCopies(key, st.Placement.Group(key), copies[key])
		if known {
			s.keys++
			if strings.HasPrefix(key, core.InternalPrefix) {
				s.internal++
			}
		}
		if len(f.lags) > 0 {
			s.findings = append(s.findings, f)
		}
	}
	return s
}

// compareCopies compares the owners' copies of a key. known is false if no owner has one.
func (s *survey) compareCopies(key string, g ring.Group, copies map[ring.Node]antientropy.CellState) (f *finding, known bool) {
	f = &finding{key: key, owners: g.Len()}
	for _, o := range g.Owners() {
		if h := copies[o]; f.newest.Accepted.Less(h.Accepted) {
			f.newest, f.holder = h, o
		}
	}
	if f.newest.Accepted == (register.Ballot{}) {
		return f, false
	}
	for _, o := range g.Owners() {
		h := copies[o]
		if h.Lacks(f.newest) {
			f.lags = append(f.lags, lag{owner: o, has: h, silent: s.silent[o]})
		}
		if h.Accepted == f.newest.Accepted {
			f.copies++
		}
	}
	return f, true
}
