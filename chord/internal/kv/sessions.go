package kv

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// MaxSessions is how many sessions a member may have a copy of, including those in their lock delay. With
// up to five members it is also the limit for the ring.
const MaxSessions = 100_000

// sessionIDBytes is the length of a session's ID.
const sessionIDBytes = 36

// sessionID bounds an ID before it is sent to other nodes. An overlong ID stays one byte too long, so that
// it cannot match a session.
func sessionID(id string) string { return id[:min(len(id), sessionIDBytes+1)] }

// CreateSession creates a session. It fails with TooLarge if there are too many.
func (s *Service) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	if err := backend.CheckSession(opts); err != nil {
		return nil, err
	}
	return s.createSession(ctx, backend.NewSession(opts))
}

// CreateLasting is like CreateSession, but the session lives for the duration lasts after each renewal,
// even if that is outside the limits of a TTL. It ignores opts.TTL.
func (s *Service) CreateLasting(ctx context.Context, opts backend.SessionOptions, lasts time.Duration) (*backend.Session, error) {
	opts.TTL = 0
	if err := backend.CheckSession(opts); err != nil {
		return nil, err
	}
	sess := backend.NewSession(opts)
	sess.TTL = max(lasts, 0)
	return s.createSession(ctx, sess)
}

// createSession assigns an ID to a session and writes its register.
func (s *Service) createSession(ctx context.Context, sess *backend.Session) (*backend.Session, error) {
	ctx, err := s.core.BindTerm(ctx, "")
	if err != nil {
		return nil, err
	}
	pass, err := s.lockGate.Enter(ctx, "")
	if err != nil {
		return nil, err
	}
	defer pass.Leave()
	sess.ID = uuid.NewV4().String()
	if err := s.checkSessionCapacity(ctx, s.core.State(), sess.ID); err != nil {
		return nil, err
	}
	info, err := session.Create(s.replica.Registers(ctx), sess.ID, register.Session{
		TTL: sess.TTL, Delay: sess.LockDelay, Delete: sess.Behavior == backend.BehaviorDelete, Name: sess.Name, Data: sess.Data,
	})
	if err != nil {
		return nil, sessionError(sess.ID, err)
	}
	return toSession(sess.ID, &info), nil
}

// checkSessionCapacity returns an error if the first responsive owner of a new session already has too
// many.
func (s *Service) checkSessionCapacity(ctx context.Context, st *core.RingState, id string) error {
	ctx, cancel := core.WithDeadline(ctx)
	defer cancel()
	g := st.Placement.Group(register.SessionKey(id))
	for _, o := range g.Owners() {
		if !s.core.Peers.Usable(o) && o != s.core.ID.Node() {
			continue
		}
		var reply SessionsReply
		if o == s.core.ID.Node() {
			reply.Sessions = s.expirer.sessions()
		} else {
			one, cancel := context.WithTimeout(ctx, core.MemberTimeout)
			err := s.core.Mesh.Call(one, o, core.CallSessions, struct{}{}, &reply)
			cancel()
			if err != nil {
				continue
			}
		}
		if reply.Sessions >= s.opts.MaxSessions {
			return backend.Errorf(backend.TooLarge, "", "too many sessions: a member has %d, and the limit is %d; destroy some, or give them a TTL", reply.Sessions, s.opts.MaxSessions)
		}
		return nil
	}
	return nil // the write itself will show whether there is a quorum
}

// SessionsReply holds the number of sessions that a member has a copy of.
type SessionsReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Sessions int
}

func (s *Service) onSessions() (*SessionsReply, error) {
	if s.core.Store == nil {
		return nil, &mesh.RemoteError{Code: core.CodeNotReady, Message: "owns no keys"}
	}
	return &SessionsReply{Sessions: s.expirer.sessions()}, nil
}

// RenewSession restarts a session's TTL.
func (s *Service) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	if err := backend.CheckSessionID(id); err != nil {
		return nil, err
	}
	info, err := session.Renew(s.replica.Registers(ctx), sessionID(id))
	if err != nil {
		return nil, sessionError(id, err)
	}
	return toSession(id, &info), nil
}

// DestroySession ends a session. Its keys are free when it returns, although keys that are not accessed are
// only rewritten a little later.
func (s *Service) DestroySession(ctx context.Context, id string) error {
	if err := backend.CheckSessionID(id); err != nil {
		return err
	}
	pass, err := s.lockGate.Enter(ctx, "")
	if err != nil {
		return err
	}
	defer pass.Leave()
	err = session.Destroy(s.replica.Coordinator(), releaseRegisters{s.replica.Registers(ctx)}, sessionID(id), s.heldBy(s.core.Context()))
	if err != nil {
		return sessionError(id, err)
	}
	return nil
}

// Session returns a session, or nil if it is not live.
func (s *Service) Session(ctx context.Context, id string) (*backend.Session, error) {
	if err := backend.CheckSessionID(id); err != nil {
		return nil, err
	}
	pass, err := s.lockGate.Enter(ctx, "")
	if err != nil {
		return nil, err
	}
	defer pass.Leave()
	info, err := session.Get(s.replica.Registers(ctx), sessionID(id))
	if err != nil {
		return nil, sessionError(id, err)
	}
	return toSession(id, &info), nil
}

// Sessions atomically lists the live sessions. Renewals do not count as concurrent changes.
func (s *Service) Sessions(ctx context.Context) ([]*backend.Session, error) {
	pass, err := s.replica.Admit(ctx, "")
	if err != nil {
		return nil, err
	}
	defer pass.Leave()
	page, err := s.list.Query(ctx, listing.Query{Prefix: register.SessionPrefix, Values: true, Equivalent: sameExceptRenewals})
	if err != nil {
		return nil, sessionError("", err)
	}
	var all []*backend.Session
	for i := range page.Items {
		e := page.Items[i].Entry
		info, err := session.Live(&register.Value{Live: true, Data: e.Value, Create: e.CreateIndex})
		if err != nil {
			return nil, sessionError("", err)
		}
		id, _ := register.ParseSessionKey(e.Key)
		if live := toSession(id, &info); live != nil {
			all = append(all, live)
		}
	}
	return all, nil
}

// sameExceptRenewals reports whether two values of a session's register are known to differ by renewals at
// most. It is false for values that lack their data.
func sameExceptRenewals(a, b *register.Value) bool {
	x, errX := register.SessionOf(a)
	y, errY := register.SessionOf(b)
	return errX == nil && errY == nil && a.Live && b.Live && x.State == y.State && a.Create == b.Create
}

// toSession converts a session to the form that hosts see, with a copy of its data. It returns nil if the
// session is not live.
func toSession(id string, info *session.Info) *backend.Session {
	if info.State != register.SessionLive {
		return nil
	}
	s := &backend.Session{ID: id, Name: info.Name, TTL: info.TTL, Behavior: backend.BehaviorRelease, LockDelay: info.Delay, Data: bytes.Clone(info.Data), CreateIndex: info.Create}
	if info.Delete {
		s.Behavior = backend.BehaviorDelete
	}
	return s
}

// sessionError is core.ToBackendError for operations on sessions. It hides the internal key of the
// session's register.
func sessionError(id string, err error) error {
	if errors.Is(err, session.ErrEnded) {
		return backend.Errorf(backend.SessionInvalid, "", "the session %q has ended or never existed; create a new one", id)
	}
	err = core.ToBackendError(err, backend.Conflict)
	var e *backend.Error
	if errors.As(err, &e) && strings.HasPrefix(e.Key, core.InternalPrefix) {
		hidden := *e
		hidden.Key = ""
		return &hidden
	}
	return err
}

// LocalSessions returns the IDs of the sessions that this member has a copy of and tracks for expiry. A
// client has none.
func (s *Service) LocalSessions() (ids []string) {
	if s.expirer == nil {
		return nil
	}
	s.expirer.mu.Lock()
	defer s.expirer.mu.Unlock()
	for key := range s.expirer.localSessions {
		id, _ := register.ParseSessionKey(key)
		ids = append(ids, id)
	}
	return ids
}
