package server

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
)

// An aclRestore is the part of a restore that concerns tokens, policies and roles. They travel with the keys: a standby
// ring holds them, and keys that they have protected never open to requests without a token.
type aclRestore struct {
	resolver *acl.Resolver // nil if the backend has no records
	in       *upload
	opts     acl.RestoreOptions
	// isOwn is set if this ring has saved the snapshot, so that its current rules are meant for those keys.
	isOwn bool
	// held, if not nil, has the records of a standby ring that is promoted with a file that has none.
	held map[string][]byte
}

var errWouldOpenKeys = backend.Errorf(backend.Invalid, "", "the keys come from a ring with ACLs, and this ring has none, so anyone could read them; nothing was changed. "+
	"Add -tokens (?tokens over HTTP) to restore that ring's tokens too, or run chord-plugin token bootstrap first")

var errMayOpenKeys = backend.Errorf(backend.Invalid, "", "requests without a token could read the keys, and this standby does not know whether the other ring had ACLs, "+
	"as after an update by version 0.7.0; nothing was changed. Promote it with that ring's files, or protect it first, as with chord-plugin token bootstrap. "+
	"If that ring had no ACLs, restore with -at standby -unprotected")

// prepare returns an error if the restore would open protected keys. It must follow upload.check.
func (a *aclRestore) prepare(ctx context.Context, timeout time.Duration) (err error) {
	if a.resolver == nil || a.in.updatesStandby() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if a.in.info.Chain.From != "" && a.in.info.Records == 0 {
		if a.held, err = a.resolver.Held(ctx); err != nil {
			return err
		}
	}
	protected := a.in.mayBeProtected() || slices.ContainsFunc(slices.Collect(maps.Keys(a.held)), acl.EnablesACLs)
	switch {
	case !protected && a.lacksRecords():
		return a.checkClosed(ctx)
	case !protected, a.opts.TakeOver, a.isOwn && a.in.tokens:
		return nil
	case a.isOwn:
		err = a.resolver.CheckEnabled(ctx)
	case a.held != nil:
		err = a.resolver.CheckAnonymous(ctx, a.held, a.in.tokens)
	default:
		err = a.resolver.CheckAnonymous(ctx, a.in.records, a.in.tokens)
	}
	switch {
	case !acl.IsDisabled(err):
		return err
	case a.in.tokens:
		return nil
	}
	return errWouldOpenKeys
}

// lacksRecords reports whether neither the file of a promotion nor the standby is known to have the records of its point.
func (a *aclRestore) lacksRecords() bool {
	chain := a.in.info.Chain
	return a.held != nil && !chain.AllRecords && string(a.held[acl.OpenAt]) != chain.From
}

// checkClosed returns an error if a request without a token may use any key.
func (a *aclRestore) checkClosed(ctx context.Context) error {
	err := a.resolver.CheckAnonymous(ctx, nil, false)
	if acl.IsDisabled(err) || backend.CodeOf(err) == backend.Invalid {
		return errMayOpenKeys
	}
	return err
}

// isOwnRing reports whether id is that of the agent's ring.
func (h *Handler) isOwnRing(ctx context.Context, id string) bool {
	status, err := h.briefStatus(ctx)
	return err == nil && id != "" && status.RingID == id
}

// restore stores the records, once the upload has been read.
func (a *aclRestore) restore(ctx context.Context) (done acl.Restored, err error) {
	records := a.in.records
	switch {
	case a.resolver == nil:
		return done, nil
	case a.in.updatesStandby() && a.in.info.Chain.AllRecords && !a.in.enablesACLs:
		return done, a.resolver.Hold(ctx, map[string][]byte{acl.OpenAt: []byte(standby.PointOf(a.in.info.Chain.Hold))})
	case a.in.updatesStandby() && a.in.info.Chain.From != "" && len(records) == 0: // They have not changed.
		return done, nil
	case a.in.updatesStandby():
		if err := a.resolver.DropRevoked(ctx, records, a.opts.Caller); err != nil {
			return done, err
		}
		return done, a.resolver.Hold(ctx, records)
	case a.held != nil:
		records = a.held
	}
	if a.in.tokens {
		if done, err = a.resolver.Restore(ctx, records, a.opts); err != nil {
			return done, err
		}
	}
	return done, a.resolver.Hold(ctx, nil)
}
