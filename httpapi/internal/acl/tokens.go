package acl

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Bootstrap enables ACLs for the whole ring. It returns the first token, which has all rights, and its
// secret.
func (res *Resolver) Bootstrap(ctx context.Context) (*Token, string, error) {
	return res.BootstrapWith(ctx, "")
}

// BootstrapWith is like Bootstrap, but uses the given secret unless it is empty.
func (res *Resolver) BootstrapWith(ctx context.Context, secret string) (*Token, string, error) {
	if known := res.recent(); known != nil && known.enabled {
		return nil, "", known.bootstrapped() // Anyone can send this request, so it must not reach the ring.
	}
	if res.initial != "" {
		return nil, "", errInitialOnly
	}
	return res.bootstrap(ctx, secret)
}

func (res *Resolver) bootstrap(ctx context.Context, secret string) (*Token, string, error) {
	if err := checkID("BootstrapSecret", secret); err != nil {
		return nil, "", err
	}
	secret = cmp.Or(secret, uuid.NewV4().String())
	t := &Token{Accessor: uuid.NewV4().String(), Description: "Bootstrap Token (Global Management)", Policies: []string{ManagementPolicy}, Created: time.Now().UTC(), hash: hashOf(secret)}
	err := res.commit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		if b.enabled {
			return nil, b.bootstrapped()
		}
		return put(tokenRecord+t.hash, t)
	})
	if err != nil {
		return nil, "", err
	}
	return res.withIndexes(t), secret, nil
}

func (b *aclSnapshot) bootstrapped() error {
	return backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": "+phrase.BootstrapDone+" (reset index: %d): the ring has tokens; if the first one is lost, create another with an agent's recovery_token", b.version)
}

// recent returns the snapshot if it is recent enough to authorize requests, and nil otherwise.
func (res *Resolver) recent() *aclSnapshot {
	if known := res.known.Load(); known != nil && elapsed(known.at, time.Now()) < maxAge {
		return known.aclSnapshot
	}
	return nil
}

// withIndexes returns the stored version of a token that was just written, if it is known yet.
func (res *Resolver) withIndexes(t *Token) *Token {
	if stored := res.known.Load().tokens.get(t.hash); stored != nil && stored.index > t.index {
		return stored
	}
	return t
}

// reservedIDs is the prefix of the IDs of built-in tokens and policies.
const reservedIDs = "00000000-0000-0000-0000-0000000000"

// checkID validates an accessor or secret that a caller has chosen. It accepts the empty string, which
// means no choice.
func checkID(field, id string) error {
	switch {
	case id != "" && !isID.MatchString(id):
		return invalidf("Invalid Token: %s is not a valid UUID; give one, or leave the field out", field)
	case strings.HasPrefix(id, reservedIDs):
		return invalidf("Invalid Token: %s begins with %s, which is reserved", field, reservedIDs)
	}
	return nil
}

// Tokens returns all tokens, the oldest first.
func (res *Resolver) Tokens(ctx context.Context) ([]*Token, error) {
	b, err := res.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	all := []*Token{b.anonymous()}
	for hash, t := range b.tokens.all() {
		if hash != anonymousHash {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, func(a, b *Token) int {
		return cmp.Or(a.Created.Compare(b.Created), strings.Compare(a.Accessor, b.Accessor))
	})
	return all, nil
}

// Self returns the token of a secret. Anyone can request this, so it is served from memory if possible.
func (res *Resolver) Self(ctx context.Context, secret string) (*Token, error) {
	if secret != "" && !res.Enabled() { // It may be the first token.
		res.CatchUp(ctx)
	}
	if _, err := res.Resolve(ctx, secret); err != nil {
		return nil, err
	}
	b := res.recent()
	if b == nil {
		known, err := res.latest(ctx)
		if err != nil {
			return nil, err
		}
		b = known.aclSnapshot
	}
	hash := callerHash(secret)
	switch t := b.tokens.get(hash); {
	case !b.enabled:
		return nil, errDisabled
	case hash == anonymousHash:
		return b.token(AnonymousToken)
	case t == nil || t.expired(time.Now()):
		return nil, ErrUnknownToken
	default:
		return t, nil
	}
}

// Token returns the token with the given accessor, or with a unique prefix of it.
func (res *Resolver) Token(ctx context.Context, accessor string) (*Token, error) {
	b, err := res.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return b.token(accessor)
}

// anonymous returns the anonymous token. It has no record until it is updated, and counts as created just
// after the oldest token.
func (b *aclSnapshot) anonymous() *Token {
	t := Token{Accessor: AnonymousToken, Description: "Anonymous Token", hash: anonymousHash, index: 1, created: 1}
	if stored := b.tokens.get(anonymousHash); stored != nil {
		t = *stored
	}
	if t.Created.IsZero() {
		for _, other := range b.tokens.all() {
			if !other.Created.IsZero() && (t.Created.IsZero() || other.Created.Before(t.Created)) {
				t.Created = other.Created.Add(time.Nanosecond)
			}
		}
	}
	return &t
}

// minAccessorPrefix is the length of the shortest prefix that can identify an accessor.
const minAccessorPrefix = 8

func (b *aclSnapshot) token(accessor string) (*Token, error) {
	if accessor == AnonymousToken {
		return b.anonymous(), nil
	}
	for _, t := range b.byAccessor.under(indexKey(accessor, "")) {
		return t, nil
	}
	if len(accessor) < minAccessorPrefix {
		return nil, ErrNoToken
	}
	var found []*Token
	for _, t := range b.byAccessor.under(accessor) {
		if found = append(found, t); len(found) > 1 {
			break
		}
	}
	switch {
	case len(found) > 1:
		return nil, invalidf("several accessors begin with %q; give a longer prefix", accessor)
	case len(found) == 1:
		return found[0], nil
	}
	return nil, ErrNoToken
}

// PoliciesByID returns the policies that were not deleted. The IDs must come from a token or role of this
// resolver.
func (res *Resolver) PoliciesByID(ids []string) (found []*Policy) {
	b := res.known.Load()
	for _, id := range ids {
		if p := b.policyByID(id); p != nil {
			found = append(found, p)
		}
	}
	return found
}

// EffectivePolicies returns the token's own policies, followed by those of its roles.
func (res *Resolver) EffectivePolicies(t *Token) []*Policy {
	b := res.known.Load()
	return existing(b.policies, b.effectivePolicies(t))
}

// CloneToken creates a token with the policies, roles, identities and expiration time of another, and
// returns it with its secret. It also has the other's description unless one is given.
func (res *Resolver) CloneToken(ctx context.Context, accessor, description string) (*Token, string, error) {
	if err := checkDescription(description); err != nil {
		return nil, "", err
	}
	var t *Token
	secret := uuid.NewV4().String()
	err := res.edit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		from, err := b.token(accessor)
		if err != nil {
			return nil, err
		}
		t, err = b.newToken(Token{
			Accessor: uuid.NewV4().String(), Description: cmp.Or(description, from.Description), Identities: from.Identities, Expires: from.Expires, Local: from.Local,
			Policies: b.withoutDeleted(policyRecord, from.Policies),
			Roles:    b.withoutDeleted(roleRecord, from.Roles),
		}, secret)
		if err != nil {
			return nil, err
		}
		return put(tokenRecord+t.hash, t)
	})
	if err != nil {
		return nil, "", err
	}
	return res.withIndexes(t), secret, nil
}

// PutToken creates a token and returns it with its secret, or updates the token with want's accessor.
// Policies and roles are given by ID or name. A new token gets a random secret unless one is given. An
// update may repeat or omit the secret and the expiration time, but cannot change them.
func (res *Resolver) PutToken(ctx context.Context, want Token, secret string, isNew bool) (*Token, string, error) {
	err := want.check()
	chosenAccessor, chosenSecret := want.Accessor, secret
	if isNew {
		err = cmp.Or(err, checkID("AccessorID", want.Accessor), checkID("SecretID", secret))
		want.Accessor, secret = cmp.Or(want.Accessor, uuid.NewV4().String()), cmp.Or(secret, uuid.NewV4().String())
	}
	if err != nil {
		return nil, "", err
	}
	var t *Token
	err = res.edit(ctx, func(b *aclSnapshot) (_ []backend.TxnOp, err error) {
		if isNew {
			t, err = b.newToken(want, secret)
			err = cmp.Or(b.checkUnused("SecretID", chosenSecret), b.checkUnused("AccessorID", chosenAccessor), err)
		} else {
			t, err = b.updatedToken(want, secret)
		}
		if err == nil {
			t.Policies, err = b.policyIDs("token", want.Policies)
		}
		if err == nil {
			t.Roles, err = b.roleIDs(want.Roles)
		}
		if err != nil {
			return nil, err
		}
		return put(tokenRecord+t.hash, t)
	})
	if err != nil {
		return nil, "", err
	}
	return res.withIndexes(t), secret, nil
}

// check returns an error unless the fields that a caller sets can be stored.
func (t *Token) check() error {
	if _, err := t.Expires.MarshalJSON(); err != nil {
		return invalidf("Invalid Token: the expiration time cannot be written in RFC 3339; give one in UTC before the year 10000")
	}
	return cmp.Or(t.Identities.check(), checkDescription(t.Description))
}

// checkUnused returns an error if an ID that a caller has chosen is in use. Accessors are public, so no ID may be both an
// accessor and a secret.
func (b *aclSnapshot) checkUnused(field, id string) error {
	if id == "" {
		return nil
	}
	if _, err := b.token(id); err == nil || b.tokens.get(hashOf(id)) != nil {
		return invalidf("Invalid Token: %s is already in use", field)
	}
	return nil
}

// newToken completes a token that is to be created.
func (b *aclSnapshot) newToken(t Token, secret string) (*Token, error) {
	t.Created, t.hash = time.Now().UTC(), hashOf(secret)
	switch {
	case b.tokens.len() >= MaxTokens:
		return nil, backend.Errorf(backend.TooLarge, "", "the ring has %d tokens, its limit; delete some", b.tokens.len())
	case t.Accessor == secret:
		return nil, invalidf("Invalid Token: AccessorID and SecretID must differ")
	case t.expired(t.Created):
		return nil, invalidf("the token would expire at %s, which is in the past", t.Expires.UTC().Format(time.RFC3339))
	}
	return &t, nil
}

// updatedToken returns the next version of a token, or an error if want changes an immutable field.
func (b *aclSnapshot) updatedToken(want Token, secret string) (*Token, error) {
	before, err := b.token(want.Accessor)
	switch {
	case err != nil:
		return nil, err
	case secret != "" && hashOf(secret) != before.hash:
		return nil, invalidf("Changing a token's SecretID is not permitted; create a new token and delete this one")
	case !want.Expires.IsZero() && !want.Expires.Equal(before.Expires):
		return nil, invalidf("Cannot change expiration time of %s; create a new token and delete this one", before.Accessor)
	case want.Local != before.Local:
		return nil, invalidf("cannot toggle local mode of %s; create a new token and delete this one", before.Accessor)
	}
	t := *before
	t.Description, t.Identities = want.Description, want.Identities
	return &t, nil
}

// mayBeSecret matches a UUID, or the beginning of one.
var mayBeSecret = regexp.MustCompile(`(?i)[0-9a-f]{8}-[0-9a-f]{4}[0-9a-f-]*`)

// WithoutSecrets prepares a caller's text for an error message by masking everything that may be a secret.
func WithoutSecrets(text string) string { return mayBeSecret.ReplaceAllString(text, "<hidden>") }

// policyIDs resolves the names and IDs of the policies of a holder, which is "token" or "role".
func (b *aclSnapshot) policyIDs(holder string, names []string) (ids []string, _ error) {
	for i, name := range names {
		p, err := b.policy(name)
		switch {
		case err != nil:
			return nil, invalidf("No such ACL policy with name or ID %q (number %d of the %s's Policies); create it first", excerpt(name), i+1, holder)
		case !slices.Contains(ids, p.ID):
			ids = append(ids, p.ID)
		}
		if len(ids) > maxPoliciesEach {
			return nil, invalidf("a %s can have at most %d policies", holder, maxPoliciesEach)
		}
	}
	return ids, nil
}

// DeleteToken deletes a token. Every agent rejects it within seconds.
func (res *Resolver) DeleteToken(ctx context.Context, accessor string) error {
	return res.edit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		t, err := b.token(accessor)
		if err != nil {
			return nil, err
		}
		if t.Accessor == AnonymousToken {
			return nil, invalidf("Delete operation not permitted on the anonymous token; remove its policies instead")
		}
		if t.Inherited {
			return deleteAndMark(tokenRecord + t.hash), nil
		}
		return []backend.TxnOp{{Verb: backend.VerbDelete, Key: tokenRecord + t.hash}}, nil
	})
}
