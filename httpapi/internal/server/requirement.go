package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// A requirement returns an error unless the caller may use a route. It sees the token, the path
// and the query, and never the body or the ring's data.
type requirement func(ctx context.Context, c *caller) error

// A target extracts the key or prefix that a request refers to.
type target func(c *caller) string

func pathName(c *caller) string { return c.name }

func allKeys(*caller) string { return "" }

func param(name string) target { return func(c *caller) string { return c.query.Get(name) } }

// public admits every caller without looking at the token.
func public(context.Context, *caller) error { return nil }

// byRights returns a requirement that rejects unknown tokens, and calls decide for all others.
func byRights(decide func(c *caller, r *acl.Rights) error) requirement {
	return func(ctx context.Context, c *caller) error {
		r, err := c.rights(ctx)
		if err != nil {
			return err
		}
		return decide(c, r)
	}
}

// knownToken admits every token that exists, including the anonymous one.
func knownToken(ctx context.Context, c *caller) error {
	_, err := c.rights(ctx)
	return err
}

// firstToken admits callers while the ring has no tokens. Afterward only a token with acl:write reaches the
// handler, which rejects it too.
var firstToken = byRights(func(_ *caller, r *acl.Rights) error {
	if r.May(acl.Write, acl.ACL, "") {
		return nil
	}
	return backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": "+phrase.BootstrapDone+": the ring has tokens; if the first one is lost, create another with the recovery_token of an agent")
})

// global requires a level on a resource that has no names.
func global(need acl.Level, what acl.Resource) requirement {
	return func(ctx context.Context, c *caller) error { return c.may(ctx, need, what, "") }
}

// onKey requires a level on one key.
func onKey(need acl.Level, key target) requirement {
	return func(ctx context.Context, c *caller) error { return c.may(ctx, need, acl.Key, key(c)) }
}

// onTree requires a level on every key under a prefix.
func onTree(need acl.Level, prefix target) requirement {
	return byRights(func(c *caller, r *acl.Rights) error { return mayAll(r, need, acl.Key, prefix(c)) })
}

// onEvery requires a level on every name of a resource.
func onEvery(need acl.Level, what acl.Resource) requirement {
	return byRights(func(_ *caller, r *acl.Rights) error { return mayAll(r, need, what, "") })
}

func mayAll(r *acl.Rights, need acl.Level, what acl.Resource, prefix string) error {
	if r.MayAll(need, what, prefix) {
		return nil
	}
	return permissionError(r, need, what, prefix, fmt.Sprintf(" on %q and everything under it", wire.Clip(prefix, wire.MaxEchoedName)))
}

// onAny requires a level on at least one name of a resource. It is for requests whose target is
// in the body or in the ring; their handlers check the target once they know it.
func onAny(need acl.Level, what acl.Resource) requirement {
	return byRights(func(_ *caller, r *acl.Rights) error {
		if r.MayAny(need, what) {
			return nil
		}
		return permissionError(r, need, what, "", " on any "+string(what))
	})
}

// onThisNode requires a level on the name of this node.
func onThisNode(need acl.Level, what acl.Resource) requirement {
	return func(ctx context.Context, c *caller) error {
		name, err := c.h.nodeName(ctx)
		if err != nil {
			return err
		}
		return c.may(ctx, need, what, name)
	}
}

// filtered admits every known token to a list that shows only what the token may read. It marks the caller
// as blind if it may read none of the resources.
func filtered(resources ...acl.Resource) requirement {
	return byRights(func(c *caller, r *acl.Rights) error {
		c.blind = !slices.ContainsFunc(resources, func(what acl.Resource) bool { return r.MayAny(acl.Read, what) })
		c.filtered.Store(c.blind)
		return nil
	})
}

// filteredKeys is like filtered for the keys under a prefix. Whether the response counts as filtered
// follows from the rules alone, so that it does not reveal whether hidden keys exist.
func filteredKeys(prefix target) requirement {
	return byRights(func(c *caller, r *acl.Rights) error {
		c.blind = !r.MaySome(prefix(c))
		c.filtered.Store(!r.MayAll(acl.Read, acl.Key, prefix(c)))
		return nil
	})
}

// someKeys is like filteredKeys, but denies a caller that may read nothing under the prefix.
func someKeys(prefix target) requirement {
	return allOf(func(ctx context.Context, c *caller) error {
		_, err := rightsUnder(ctx, prefix(c))
		return err
	}, filteredKeys(prefix))
}

// watchedKeys is the requirement for a watch, which names either a key or a prefix.
func watchedKeys(ctx context.Context, c *caller) error {
	if key := param("key"); key(c) != "" {
		return onKey(acl.Read, key)(ctx, c)
	}
	return filteredKeys(param("prefix"))(ctx, c)
}

// allOf requires all of the given requirements.
func allOf(requirements ...requirement) requirement {
	return func(ctx context.Context, c *caller) error {
		for _, required := range requirements {
			if err := required(ctx, c); err != nil {
				return err
			}
		}
		return nil
	}
}

// either requires one of two requirements, and returns the first one's error if both fail.
func either(first, second requirement) requirement {
	return func(ctx context.Context, c *caller) error {
		err := first(ctx, c)
		if backend.CodeOf(err) == backend.Unauthorized && second(ctx, c) == nil {
			return nil
		}
		return err
	}
}

var levelNames = map[acl.Level]string{acl.Read: "read", acl.List: "list", acl.Write: "write"}

// denied returns the error for a missing permission on one name.
func denied(r *acl.Rights, need acl.Level, what acl.Resource, name string) *backend.Error {
	if what == acl.Operator || what == acl.ACL {
		return permissionError(r, need, what, "", "")
	}
	return permissionError(r, need, what, name, fmt.Sprintf(" on %q", wire.Clip(name, wire.MaxEchoedName)))
}

// permissionError builds the error for a missing permission. Clients match on the start of its message.
func permissionError(r *acl.Rights, need acl.Level, what acl.Resource, name, scope string) *backend.Error {
	hint := ""
	if r.Accessor == acl.AnonymousToken {
		hint = "; the request has no token"
	}
	if r.Suspended != "" {
		hint += "; the token has no permissions, because " + r.Suspended + ". Detach that, or delete it by its ID"
	}
	key := ""
	if what == acl.Key {
		key = wire.Clip(name, wire.MaxEchoedName)
	}
	return backend.Errorf(backend.Unauthorized, key, phrase.PermissionDenied+": the token with AccessorID '%s' lacks permission '%s:%s'%s%s", r.Accessor, what, levelNames[need], scope, hint)
}
