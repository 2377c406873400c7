package server

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// maxAuditText is the size limit, in bytes, of each field of an audit entry except the key and the options.
const maxAuditText = 512

// minSecret is the length from which the caller's token is removed from a logged error. A shorter
// one could match ordinary words.
const minSecret = 16

// An auditRule says what the requests of a route write to the audit log.
type auditRule struct {
	when auditWhen
	// what names the operation; if it is empty, the method and the path do.
	what string
	key  target
	// showName allows the name that ends the path into the log unless it has the shape of a secret,
	// which could have been pasted there by mistake. Other names are logged only if the handler
	// confirms them.
	showName bool
	// params are the query parameters that decide the request's effect.
	params []string
}

// with returns a rule that also logs the given query parameters.
func (a auditRule) with(params ...string) auditRule {
	a.params = params
	return a
}

type auditWhen uint8

const (
	auditNever auditWhen = 1 + iota
	// auditRefused logs a request if it was denied for lack of permission, or if its handler reports a
	// change.
	auditRefused
	auditAlways
)

var (
	unlogged = auditRule{when: auditNever}
	// logPath logs the method and the whole path.
	logPath = auditRule{when: auditAlways, showName: true}
	// logID is logPath for a path that ends with an ID which looks like a secret.
	logID = auditRule{when: auditAlways}
	// logRefusals is for requests that usually change nothing, such as renewals.
	logRefusals = auditRule{when: auditRefused}
	// logTxn logs each write of a one-shot transaction. One that fails before its operations are known gets
	// a single entry.
	logTxn = auditRule{when: auditAlways}
	// logOperations logs each write of an interactive transaction, or the denial of its commit.
	logOperations = auditRule{when: auditRefused}
)

// logKey logs an operation on a key.
func logKey(what string, key target) auditRule {
	return auditRule{when: auditAlways, what: what, key: key}
}

// logRefusedKey is like logKey but logs only denials. It is for writes in an interactive transaction, which
// are logged at commit.
func logRefusedKey(what string, key target) auditRule {
	return auditRule{when: auditRefused, what: what, key: key}
}

// auditDetails holds what a handler adds to the audit log's record of its request.
type auditDetails struct {
	changed bool
	// onlyReads reports that the request turned out to change nothing, so that only a denial is logged.
	onlyReads         bool
	key, object, name string
	// path, unless empty, replaces the name that ends the request's path.
	path string
	// options, unless nil, replace the parameters that the route declares.
	options    []string
	operations []auditedOperation
}

// An auditedOperation is one write of a transaction.
type auditedOperation struct {
	what, key, options string
	// err is the operation's own error, if it has one.
	err *backend.Error
}

// recordChange notes for the audit log that the request changes the named object. The handler must know
// that the name is not a secret, for example because it found an object with that ID.
func (c *caller) recordChange(object string) {
	c.audit.changed, c.audit.object = true, object
}

// recordNamed is recordChange for an object whose ID means nothing once it has been deleted.
func (c *caller) recordNamed(id, name string) {
	c.recordChange(id)
	c.audit.name = name
}

// recordMembers notes that the request removes members. It hides what may be a secret, unless a member has that name.
func (c *caller) recordMembers(ctx context.Context, names []string) {
	if all := strings.Join(names, ", "); c.h.cfg.Audit == nil || acl.WithoutSecrets(all) == all {
		c.recordChange(all)
		return
	}
	var members []ringadmin.RingMember
	if ring, err := c.h.cfg.Admin.Ring(ctx); err == nil {
		members = ring.Members
	}
	names = slices.Clone(names)
	for i, name := range names {
		if !slices.ContainsFunc(members, func(m ringadmin.RingMember) bool { return m.Name == name || m.ID == name }) {
			names[i] = acl.WithoutSecrets(name)
		}
	}
	c.recordChange(strings.Join(names, ", "))
}

// recordFlags sets the options of the audit entry to the flags that are true.
func (c *caller) recordFlags(flags map[string]bool) {
	c.audit.options = []string{}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if flags[name] {
			c.audit.options = append(c.audit.options, name)
		}
	}
}

// recordToken notes that the request changes a token, and what the token grants.
func (c *caller) recordToken(t *acl.Token) {
	c.recordNamed(t.Accessor, acl.WithoutSecrets(t.Description))
	c.recordGrants(t.Policies, t.Identities)
	for _, role := range c.h.resolver.RolesOf(t) {
		c.audit.options = append(c.audit.options, option("role", role.Name))
	}
}

// recordRole is like recordToken for a role.
func (c *caller) recordRole(role *acl.Role) {
	c.recordNamed(role.ID, role.Name)
	c.recordGrants(role.Policies, role.Identities)
}

func (c *caller) recordGrants(policies []string, ids acl.Identities) {
	var grants []string
	for _, p := range c.h.policyLinks(policies) {
		grants = append(grants, option("policy", p.Name))
	}
	for _, s := range ids.ServiceIdentities {
		grants = append(grants, option("service-identity", s.ServiceName))
	}
	for _, n := range ids.NodeIdentities {
		grants = append(grants, option("node-identity", n.NodeName))
	}
	c.audit.options = grants
}

// option formats one option of an audit entry. The value cannot pass for further options.
func option(name, value string) string {
	if value == "" {
		return name
	}
	return name + "=" + strings.ReplaceAll(wire.Clip(value, maxAuditText), " ", "%20")
}

// writeOptions returns the options of one write of a transaction.
func writeOptions(expiresAfter time.Duration, fence backend.Fence) string {
	var options []string
	if expiresAfter != 0 {
		options = append(options, option("expires_after", expiresAfter.String()))
	}
	if fence.Key != "" {
		options = append(options, option("fence_key", fence.Key))
	}
	return strings.Join(options, " ")
}

// auditOptions returns the options that decide the request's effect.
func (c *caller) auditOptions() string {
	options := c.audit.options
	if options == nil {
		for _, name := range c.endpoint.audit.params {
			if c.query.Has(name) {
				value := c.query.Get(name)
				if name != "fence_key" { // Keys are logged verbatim.
					value = acl.WithoutSecrets(value)
				}
				options = append(options, option(name, value))
			}
		}
	}
	return strings.Join(options, " ")
}

// auditText returns up to limit bytes of text, without the caller's token.
func (c *caller) auditText(text string, limit int) string {
	if len(c.secret) >= minSecret {
		text = strings.ReplaceAll(text, c.secret, "...")
	}
	return wire.Clip(text, limit)
}

// writeAudit logs a completed request. It takes the outcome from the response's headers, which also report
// a failed cas, whose status is 200.
func (c *caller) writeAudit(response http.Header, aborted bool) {
	if c.h.cfg.Audit == nil || c.endpoint == nil || c.endpoint.audit.when == auditNever {
		return
	}
	err := wire.ReadError(response)
	if aborted {
		err = backend.Errorf(backend.UnknownOutcome, "", "the response was aborted")
	}
	c.log(err)
}

// log writes the audit entries of a request that ended with err.
func (c *caller) log(err *backend.Error) {
	rule := c.endpoint.audit
	refused := err != nil && err.Code == backend.Unauthorized
	changed := c.audit.changed || len(c.audit.operations) > 0
	if c.h.cfg.Audit == nil || rule.when == auditNever || (rule.when == auditRefused || c.audit.onlyReads) && !refused && !changed {
		return
	}
	line := wire.Change{Time: time.Now(), From: c.from, Object: c.auditText(c.audit.object, maxAuditText)}
	line.Name, line.Options = c.auditText(c.audit.name, maxAuditText), c.auditText(c.auditOptions(), wire.MaxEchoedName)
	if r := c.admitted.Load(); r != nil {
		line.Token, line.TokenName = r.Accessor, wire.Clip(r.Name, maxAuditText)
	}
	emit := func(what, key, failure string) {
		line.What, line.Key, line.Error = wire.Clip(what, maxAuditText), wire.Clip(key, wire.MaxEchoedName), c.auditText(failure, maxAuditText)
		c.h.cfg.Audit(line)
	}
	for _, op := range c.audit.operations {
		line.Options = c.auditText(op.options, wire.MaxEchoedName)
		switch {
		case op.err != nil:
			emit(op.what, op.key, wire.ErrorText(op.err))
		case err != nil:
			emit(op.what, op.key, "the transaction failed: "+err.Code.String())
		default:
			emit(op.what, op.key, "")
		}
	}
	if len(c.audit.operations) > 0 {
		return
	}
	key, failure := c.audit.key, ""
	if rule.key != nil {
		key = cmp.Or(key, rule.key(c))
	}
	if err != nil {
		failure = wire.ErrorText(err)
		if c.name != "" && !c.showsName() {
			failure = strings.ReplaceAll(failure, c.name, "...")
		}
		for _, name := range rule.params { // The error may repeat an invalid parameter.
			if value := c.query.Get(name); value != "" && name != "fence_key" {
				failure = strings.ReplaceAll(failure, value, acl.WithoutSecrets(value))
			}
		}
		if rule.showName { // The error may repeat a name from the body.
			failure = acl.WithoutSecrets(failure)
		}
	}
	emit(cmp.Or(rule.what, c.endpoint.method+" "+c.safePath()), key, failure)
}

// showsName reports whether the name that ends the path may be logged.
func (c *caller) showsName() bool {
	e := c.endpoint
	return e.audit.showName && acl.WithoutSecrets(c.name) == c.name || e.audit.key != nil || e.lane == keyQueryLane || c.name == c.audit.object
}

// safePath returns the path of a routed request without anything that could be a secret.
func (c *caller) safePath() string {
	switch {
	case !c.endpoint.named:
		return c.endpoint.path
	case c.audit.path != "":
		return c.endpoint.path + c.audit.path
	case c.name == "":
		return strings.TrimSuffix(c.endpoint.path, "/")
	case c.showsName():
		return c.endpoint.path + wire.Clip(c.name, wire.MaxEchoedName)
	}
	return c.endpoint.path + "..."
}

// loggedPath is like safePath but also handles unrouted requests. It keeps the first three segments of such
// a path, because Consul's legacy ACL endpoints, such as /v1/acl/info/SECRET, continue with a secret.
func (c *caller) loggedPath(r *http.Request) string {
	if c.endpoint != nil {
		return c.safePath()
	}
	segments := strings.SplitN(r.URL.Path, "/", 5)
	if len(segments) == 5 {
		segments[4] = "..."
	}
	return wire.Clip(strings.Join(segments, "/"), maxAuditText)
}
