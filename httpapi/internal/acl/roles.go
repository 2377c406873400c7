package acl

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Role is a named set of policies and identities. A token that has the role has all of them.
type Role struct {
	ID, Name, Description string
	// Policies lists the IDs of the role's policies.
	Policies []string
	Identities

	index, created uint64
	rules          *atomic.Pointer[rules] // nil unless the role was read from a record
}

// sharedRules returns the rules of the role's identities. The datacenter must be the same in every call.
func (r *Role) sharedRules(datacenter string) *rules {
	if r.rules.Load() == nil {
		r.rules.CompareAndSwap(nil, r.rulesIn(datacenter))
	}
	return r.rules.Load()
}

// Indexes returns the indexes at which the role was created and last modified.
func (r *Role) Indexes() (create, modify uint64) { return r.created, r.index }

// roleName matches the role names that Consul allows.
var roleName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,256}$`)

// Roles returns all roles, sorted by name.
func (res *Resolver) Roles(ctx context.Context) ([]*Role, error) {
	b, err := res.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return slices.SortedFunc(b.roles.values(), func(a, b *Role) int { return strings.Compare(a.Name, b.Name) }), nil
}

// Role returns the role with the given ID or name.
func (res *Resolver) Role(ctx context.Context, name string) (*Role, error) {
	b, err := res.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return b.role(name)
}

func (b *aclSnapshot) role(name string) (*Role, error) {
	if r := b.roleByID(name); r != nil {
		return r, nil
	}
	if r, ok := b.named(roleRecord, name).(*Role); ok {
		return r, nil
	}
	return nil, ErrNoRole
}

// roleByID is like policyByID.
func (b *aclSnapshot) roleByID(id string) *Role {
	if b.isLost(roleRecord + id) {
		return &Role{ID: id, Name: lostName}
	}
	return b.roles.get(id)
}

// RolesOf returns the token's roles that were not deleted. The token must come from this resolver.
func (res *Resolver) RolesOf(t *Token) (found []*Role) {
	b := res.known.Load()
	for _, id := range t.Roles {
		if r := b.roleByID(id); r != nil {
			found = append(found, r)
		}
	}
	return found
}

// PutRole creates a role or, if want has an ID, replaces that role. Policies are given by ID or name.
func (res *Resolver) PutRole(ctx context.Context, want Role) (*Role, error) {
	if err := want.check(); err != nil {
		return nil, err
	}
	var r Role
	err := res.edit(ctx, func(b *aclSnapshot) (_ []backend.TxnOp, err error) {
		r = want
		switch before := b.roleByID(r.ID); {
		case r.ID != "" && before == nil:
			return nil, ErrNoRole
		case before == nil && b.roles.len() >= MaxRoles:
			return nil, backend.Errorf(backend.TooLarge, "", "the ring has %d roles, its limit; delete some", b.roles.len())
		case before == nil:
			r.ID = uuid.NewV4().String()
		default:
			r.index = before.index
		}
		if other, err := b.role(r.Name); err == nil && other.ID != r.ID {
			return nil, invalidf("Invalid Role: A Role with Name %q already exists", r.Name)
		}
		if r.Policies, err = b.policyIDs("role", want.Policies); err != nil {
			return nil, err
		}
		return put(roleRecord+r.ID, &r)
	})
	if err != nil {
		return nil, err
	}
	if stored := res.known.Load().roles.get(r.ID); stored != nil && stored.index > r.index {
		return stored, nil // with its indexes
	}
	return &r, nil
}

func (r *Role) check() error {
	if !roleName.MatchString(r.Name) {
		return invalidf("Invalid Role: invalid Name. Only alphanumeric characters, a '-' and '_' are allowed, 1 to 256 of them")
	}
	if err := r.Identities.check(); err != nil {
		return err
	}
	return checkDescription(r.Description)
}

// roleIDs resolves the names and IDs of a token's roles.
func (b *aclSnapshot) roleIDs(names []string) (ids []string, _ error) {
	for i, name := range names {
		r, err := b.role(name)
		switch {
		case err != nil:
			return nil, invalidf("No such ACL role with name or ID %q (number %d of the token's Roles); create it first", excerpt(name), i+1)
		case !slices.Contains(ids, r.ID):
			ids = append(ids, r.ID)
		}
		if len(ids) > maxRolesEach {
			return nil, invalidf("a token can have at most %d roles", maxRolesEach)
		}
	}
	return ids, nil
}

// DeleteRole deletes a role. Its tokens lose its policies and identities within seconds.
func (res *Resolver) DeleteRole(ctx context.Context, name string) error {
	return res.edit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		r, err := b.role(name)
		if err != nil {
			return nil, err
		}
		return b.deleteLinked(roleRecord + r.ID), nil
	})
}
