package acl

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxReported is how many bytes of permissions a restore lists. Beyond that, it only names the tokens.
const maxReported = 4 << 20

// widened describes what the anonymous token may do after the restore, and what each other token gains.
func (p *restorePlan) widened(before *aclSnapshot) (lines []string) {
	budget, none := maxReported, newRights("", "", nil)
	report := func(subject string, was, is *Rights) {
		if slices.Equal(was.sets, is.sets) {
			return
		}
		gained, rest := map[string]bool{}, []string(nil)
		for one := range is.beyond(was) {
			if budget <= 0 {
				rest = []string{"more permissions than this report can list"}
				break
			}
			text := one.String()
			gained[text] = true
			budget -= len(text)
		}
		if all := append(slices.Sorted(maps.Keys(gained)), rest...); len(all) > 0 {
			lines = append(lines, subject+" "+strings.Join(all, ", "))
		}
	}
	// The tokens of a plan share their caches with the ring's, so rightsOf must not be used here.
	if t := p.after.tokens.get(anonymousHash); t != nil {
		report("the anonymous token gives requests without a token", none, p.after.merge(t).rights)
	}
	if !before.enabled { // Every caller had every permission.
		return lines
	}
	now := time.Now()
	for _, t := range slices.SortedFunc(p.after.tokens.values(), func(a, b *Token) int { return cmp.Compare(a.Accessor, b.Accessor) }) {
		switch old := before.tokens.get(t.hash); {
		case t.hash == anonymousHash, t.expired(now):
		case old != nil:
			was, is := before.merge(old).rights, p.after.merge(t).rights
			report(t.label()+" gains", was, is)
			if was.May(Write, ACL, "") && !is.May(Write, ACL, "") {
				lines = append(lines, t.label()+" can no longer manage tokens; if no other can, use an agent's recovery_token")
			}
		case p.from.tokens.get(t.hash) != nil:
			report(t.label()+" is added with", none, p.after.merge(t).rights)
		}
	}
	return lines
}

// label names a token for an operator.
func (t *Token) label() string {
	switch {
	case t.Accessor == AnonymousToken:
		return "the anonymous token"
	case t.Description == "":
		return "token " + t.Accessor
	}
	return fmt.Sprintf("token %s (%.60q)", t.Accessor, t.Description)
}
