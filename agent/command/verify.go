package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

const (
	// verifyTimeout is how long the agent may take for one page.
	verifyTimeout = time.Minute
	// maxProblems is the default for -max.
	maxProblems = 100
)

// verifyReport is the result of verify, and its -json output.
type verifyReport struct {
	Keys     int `json:"keys"`
	Internal int `json:"internal,omitempty"` // included in Keys
	Problems int `json:"problems"`
	Repaired int `json:"repaired"`
	// Silent lists the members that did not respond, in sorted order.
	Silent []string `json:"silent"`
	// Found holds the first problems, up to -max.
	Found []ringadmin.KeyProblem `json:"found"`
	// Disks lists the members whose files were damaged or could not be checked.
	Disks []ringadmin.DiskReport `json:"disks,omitempty"`
}

func newVerify(s *streams) *command {
	c := newCommand(s, "verify", "", "Check that every key is fully replicated")
	c.text = `Compares the copies of every key on all its owners. Prints each key whose copies are
missing or differ, followed by a summary. Deleted keys are counted as long as their
tombstones exist. It is safe to write to the ring during the check. Every member also
reads its tables from the disk, and repairs those that are damaged.

The exit code is 0 if every key is fully replicated, or has been repaired with
-repair. It is 1 if a key is under-replicated, if a table remains damaged, or if a
member does not respond and its copies cannot be checked.`
	a := addClientFlagsTimeout(s, c.flags, verifyTimeout, "Time out if a page of keys takes longer than this `DURATION`. Default: "+printable.Duration(verifyTimeout)).mutating()
	repair := c.flags.Bool("repair", false, "Repair missing and stale copies")
	limit := c.flags.Int("max", maxProblems, fmt.Sprintf("Print at most this `NUMBER` of keys. Default: %d", maxProblems))
	c.run = func(ctx context.Context, _ []string) error {
		if *limit < 0 {
			return usagef("-max: invalid value %d; expected 0 or more", *limit)
		}
		return a.withClient(func(agent *httpapi.Client) error { return a.verify(ctx, agent, *repair, *limit) })
	}
	return c
}

func (a *clientFlags) verify(ctx context.Context, agent *httpapi.Client, repair bool, limit int) error {
	p := a.progress()
	v, err := a.verifyPages(ctx, agent, repair, limit, p)
	if cleared := p.end(); err == nil {
		err = cleared
	}
	if err != nil {
		return fmt.Errorf("after %s: %w", count(v.Keys, "key"), err)
	}
	if a.json {
		err = printJSON(a.stdout, v)
	} else {
		err = a.printVerifySummary(v)
	}
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(v.Disks, func(d ringadmin.DiskReport) bool { return len(d.Damaged) > 0 || d.Error != "" }):
		return errors.New("a member's files are damaged or could not be checked; run chord-plugin status for the remedy")
	case v.Problems > 0 && repair:
		return fmt.Errorf("%s could not be repaired", count(v.Problems, "key"))
	case v.Problems > 0:
		return fmt.Errorf("%s under-replicated; run again with -repair", count(v.Problems, "key"))
	case len(v.Silent) > 0:
		return fmt.Errorf("no response from %s", quoted(v.Silent))
	}
	return nil
}

// verifyPages verifies the keys page by page, and prints problems as it finds them.
func (a *clientFlags) verifyPages(ctx context.Context, agent *httpapi.Client, repair bool, limit int, p *progress) (*verifyReport, error) {
	v := &verifyReport{Silent: []string{}, Found: []ringadmin.KeyProblem{}}
	silent := map[string]bool{}
	for q := (ringadmin.VerifyQuery{Repair: repair}); ; {
		page, err := withTimeout(ctx, a, func(ctx context.Context) (*ringadmin.VerifyPage, error) { return agent.Verify(ctx, q) })
		if err != nil {
			return v, err
		}
		v.Keys, v.Internal, v.Repaired = v.Keys+page.Keys, v.Internal+page.Internal, v.Repaired+page.Repaired
		for _, name := range page.Silent {
			silent[name] = true
		}
		v.Silent = append(v.Silent[:0], slices.Sorted(maps.Keys(silent))...)
		for _, problem := range page.Problems {
			if v.Problems++; len(v.Found) >= limit {
				continue
			}
			v.Found = append(v.Found, problem)
			if a.json {
				continue
			}
			if err := p.end(); err != nil {
				return v, err
			}
			if _, err := fmt.Fprintln(a.stdout, problemText(problem)); err != nil {
				return v, err
			}
		}
		switch {
		case !page.More:
			v.Disks = page.Disks
			return v, a.awaitDisks(ctx, agent, v, p)
		case page.Next <= q.After:
			return v, fmt.Errorf("the agent's pagination did not advance past key %q", q.After)
		}
		q.After = page.Next
		text := fmt.Sprintf("%s, %s", count(v.Keys, "key"), count(v.Problems, "problem"))
		if repair {
			text += fmt.Sprintf(", %d repaired", v.Repaired)
		}
		if err := p.show(time.Now(), text); err != nil {
			return v, err
		}
	}
}

// awaitDisks waits until all members have checked their files. Each request blocks for a while.
func (a *clientFlags) awaitDisks(ctx context.Context, agent *httpapi.Client, v *verifyReport, p *progress) error {
	q := ringadmin.VerifyQuery{After: string(unicode.MaxRune)}
	for slices.ContainsFunc(v.Disks, func(d ringadmin.DiskReport) bool { return d.Running }) {
		if err := p.show(time.Now(), count(v.Keys, "key")+", reading the disks"); err != nil {
			return err
		}
		page, err := withTimeout(ctx, a, func(ctx context.Context) (*ringadmin.VerifyPage, error) { return agent.Verify(ctx, q) })
		if err != nil {
			return err
		}
		if page.More {
			q.After = page.Next
			continue
		}
		v.Disks, v.Silent = page.Disks, append(v.Silent, page.Silent...)
		slices.Sort(v.Silent)
		v.Silent = slices.Compact(v.Silent)
	}
	return nil
}

// diskReportText describes the state of a member's files in one line.
func diskReportText(d ringadmin.DiskReport) string {
	var parts []string
	if len(d.Repaired) > 0 {
		parts = append(parts, "repaired damage in "+quoted(d.Repaired))
	}
	if len(d.Damaged) > 0 {
		parts = append(parts, "damage in "+quoted(d.Damaged))
	}
	if d.Error != "" {
		parts = append(parts, fmt.Sprintf("error: %q", d.Error))
	}
	return fmt.Sprintf("disk of %q: %s", d.Member, strings.Join(parts, "; "))
}

// printVerifySummary prints the totals of a verification.
func (a *clientFlags) printVerifySummary(v *verifyReport) error {
	if more := v.Problems - len(v.Found); more > 0 {
		line := fmt.Sprintf("%s (not shown)", count(v.Problems, "problem"))
		if len(v.Found) > 0 {
			line = fmt.Sprintf("and %d more", more)
		}
		if _, err := fmt.Fprintln(a.stdout, line); err != nil {
			return err
		}
	}
	for _, d := range v.Disks {
		if _, err := fmt.Fprintln(a.stdout, diskReportText(d)); err != nil {
			return err
		}
	}
	text := count(v.Keys-v.Internal, "key")
	if v.Internal > 0 && v.Problems+v.Repaired > 0 { // The numbers that follow may include them.
		text += " and " + count(v.Internal, "internal record")
	}
	text += ": "
	switch {
	case v.Problems == 0 && len(v.Silent) > 0:
		text += "all replicated on the members that responded"
	case v.Problems == 0:
		text += "fully replicated"
	default:
		text += fmt.Sprintf("%d under-replicated", v.Problems)
	}
	if v.Repaired > 0 {
		text += fmt.Sprintf(", %d repaired", v.Repaired)
	}
	if len(v.Silent) > 0 {
		text += "; no response from " + quoted(v.Silent)
	}
	_, err := fmt.Fprintln(a.stdout, text)
	return err
}

// problemText describes a key's problem in one line.
func problemText(p ringadmin.KeyProblem) string {
	var parts []string
	if len(p.Missing) > 0 {
		parts = append(parts, "missing on "+quoted(p.Missing))
	}
	if len(p.Behind) > 0 {
		parts = append(parts, "stale on "+quoted(p.Behind))
	}
	parts = append(parts, fmt.Sprintf("%d of %d owners have the newest copy", p.Copies, p.Owners))
	if p.Error != "" {
		parts = append(parts, fmt.Sprintf("repair failed: %q", p.Error))
	}
	return fmt.Sprintf("%q: %s", p.Key, strings.Join(parts, "; "))
}
