package acl

import (
	"context"
	"slices"
	"strings"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Policies returns all policies, sorted by name.
func (res *Resolver) Policies(ctx context.Context) ([]*Policy, error) {
	b, err := res.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return slices.SortedFunc(b.policies.values(), func(a, b *Policy) int { return strings.Compare(a.Name, b.Name) }), nil
}

// Policy returns the policy with the given ID or name.
func (res *Resolver) Policy(ctx context.Context, name string) (*Policy, error) {
	b, err := res.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return b.policy(name)
}

func (b *aclSnapshot) policy(name string) (*Policy, error) {
	if name == consulReadPolicy {
		name = ReadPolicy
	}
	if p := b.policyByID(name); p != nil {
		return p, nil
	}
	if p, ok := b.named(policyRecord, name).(*Policy); ok {
		return p, nil
	}
	return nil, ErrNoPolicy
}

// policyByID returns a policy, or nil. A lost one appears without rules, so that an update of a token keeps the link to it,
// and so that it can be written again or deleted.
func (b *aclSnapshot) policyByID(id string) *Policy {
	if b.isLost(policyRecord + id) {
		return &Policy{ID: id, Name: lostName}
	}
	return b.policies.get(id)
}

// PutPolicy creates a policy or, if want has an ID, replaces that policy.
func (res *Resolver) PutPolicy(ctx context.Context, want Policy) (*Policy, error) {
	return res.PutPolicyIf(ctx, want, backend.Condition{})
}

// errOutdated is the one conflict that trying again cannot resolve.
var errOutdated = backend.Errorf(backend.Conflict, "", "the policy has been modified or deleted since that index; read it again")

// PutPolicyIf is PutPolicy with a condition on the policy's modify index.
func (res *Resolver) PutPolicyIf(ctx context.Context, want Policy, condition backend.Condition) (*Policy, error) {
	if err := want.check(); err != nil {
		return nil, err
	}
	var p Policy
	err := res.edit(ctx, func(b *aclSnapshot) (_ []backend.TxnOp, err error) {
		p = want
		before := b.policyByID(p.ID)
		index, conditional := condition.Index()
		switch {
		case conditional && (before == nil && index != 0 || before != nil && before.index != index):
			return nil, errOutdated
		case p.ID != "" && before == nil:
			return nil, ErrNoPolicy
		case before != nil && isBuiltIn(before.ID):
			return nil, invalidf("the policy %s is built in and cannot be changed", before.Name)
		case before == nil && b.policies.len() >= MaxPolicies:
			return nil, backend.Errorf(backend.TooLarge, "", "the ring has %d policies, its limit; delete some", b.policies.len())
		case before == nil:
			p.ID = uuid.NewV4().String()
		default:
			p.index = before.index
		}
		if other, err := b.policy(p.Name); err == nil && other.ID != p.ID {
			return nil, invalidf("Invalid Policy: A Policy with Name %q already exists", p.Name)
		}
		if p.enforced, err = p.compile(before, res.datacenter); err != nil {
			return nil, invalidf("Invalid Policy: the rules: %w", err)
		}
		return put(policyRecord+p.ID, &p)
	})
	if err != nil {
		return nil, err
	}
	if stored := res.known.Load().policies.get(p.ID); stored != nil && stored.index > p.index {
		return stored, nil // with its indexes
	}
	return &p, nil
}

func (p *Policy) check() error {
	switch {
	case !policyName.MatchString(p.Name) || len(p.Name) > maxPolicyName:
		return invalidf("Invalid Policy: invalid Name. Only alphanumeric characters, a '-' and '_' are allowed, 1 to 128 of them, with at most one '/' between them")
	case strings.HasPrefix(p.Name, builtInPrefix):
		return invalidf("Invalid Policy: names that begin with %s are reserved; choose another", builtInPrefix)
	case !validDatacenters(p.Datacenters...):
		return invalidf("Invalid Policy: Datacenters takes up to %d names of letters, digits, '-' and '_'", maxDatacenters)
	}
	return checkDescription(p.Description)
}

// compile returns the text that agents enforce. Rules that are written back unchanged keep the
// meaning they were stored with, even if an earlier version read them differently.
func (p *Policy) compile(before *Policy, datacenter string) (string, error) {
	applies := appliesIn(datacenter, p.Datacenters)
	if before != nil && before.rules != nil && before.Rules == p.Rules && applies && before.enforced != noRules {
		return before.enforced, nil
	}
	r, err := parse(p.Rules)
	if err != nil {
		return "", err
	}
	if !applies {
		r = newRules()
	}
	return r.render()
}

// DeletePolicy deletes a policy. Its tokens and roles lose its rules within seconds.
func (res *Resolver) DeletePolicy(ctx context.Context, name string) error {
	return res.edit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		p, err := b.policy(name)
		if err != nil {
			return nil, err
		}
		if isBuiltIn(p.ID) {
			return nil, invalidf("the policy %s is built in and cannot be deleted", p.Name)
		}
		return b.deleteLinked(policyRecord + p.ID), nil
	})
}
