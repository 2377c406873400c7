package plugin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// This file implements sessions: first the plugin's side, then the host's.

func sessionToProto(s *backend.Session) *proto.SessionInfo {
	if s == nil {
		return nil
	}
	return &proto.SessionInfo{
		Id: []byte(s.ID), Name: []byte(s.Name), TtlNs: int64(s.TTL), Behavior: []byte(s.Behavior),
		LockDelayNs: int64(s.LockDelay), Data: s.Data, CreateIndex: s.CreateIndex,
	}
}

func sessionFromProto(p *proto.SessionInfo) *backend.Session {
	if p == nil {
		return nil
	}
	return &backend.Session{
		ID: string(p.GetId()), Name: string(p.GetName()), TTL: time.Duration(p.GetTtlNs()), Behavior: backend.Behavior(p.GetBehavior()),
		LockDelay: time.Duration(p.GetLockDelayNs()), Data: p.GetData(), CreateIndex: p.GetCreateIndex(),
	}
}

// withSessions runs f on the backend's sessions, under the host's deadline.
func withSessions[T any](ctx context.Context, s *service, what effect, f func(context.Context, backend.Sessions) (T, error)) (T, error) {
	return withBackend(ctx, s, what, func(ctx context.Context, b backend.Backend) (T, error) {
		sessions, err := asCapable[backend.Sessions](b, backend.CanKeepSessions, "")
		if err != nil {
			var none T
			return none, err
		}
		return f(ctx, sessions)
	})
}

// CreateSession creates a session.
func (s *service) CreateSession(ctx context.Context, req *proto.CreateSessionRequest) (*proto.SessionReply, error) {
	return withSessions(ctx, s, writes, func(ctx context.Context, sessions backend.Sessions) (*proto.SessionReply, error) {
		began, clockErr := sharedClock()
		made, err := sessions.CreateSession(ctx, backend.SessionOptions{
			Name: string(req.GetName()), TTL: time.Duration(req.GetTtlNs()), Behavior: backend.Behavior(req.GetBehavior()),
			LockDelay: time.Duration(req.GetLockDelayNs()), Data: req.GetData(), Fenced: req.GetFenced(),
		})
		if err == nil && made != nil && req.GetForLocks() {
			s.hostSessions.add(made.ID)
			if socket := string(req.GetRenewalSocket()); socket != "" && isShort(made.TTL) && clockErr == nil {
				s.standIns.start(s.closing, newStandIn(sessions, made, socket), began)
			}
		}
		return &proto.SessionReply{Session: sessionToProto(made)}, err
	})
}

// RenewSession restarts a session's TTL.
func (s *service) RenewSession(ctx context.Context, req *proto.RenewSessionRequest) (*proto.SessionReply, error) {
	return withSessions(ctx, s, writes, func(ctx context.Context, sessions backend.Sessions) (*proto.SessionReply, error) {
		var renewed *backend.Session
		var err error
		if standIn := s.standIns.of(string(req.GetId())); standIn != nil {
			renewed, err = standIn.renewForHost(ctx)
		} else {
			renewed, err = sessions.RenewSession(ctx, string(req.GetId()))
		}
		s.hostSessions.forgetIfEnded(string(req.GetId()), err, false)
		return &proto.SessionReply{Session: sessionToProto(renewed)}, err
	})
}

// DestroySession ends a session.
func (s *service) DestroySession(ctx context.Context, req *proto.DestroySessionRequest) (*proto.DestroySessionReply, error) {
	return withSessions(ctx, s, writes, func(ctx context.Context, sessions backend.Sessions) (*proto.DestroySessionReply, error) {
		if standIn := s.standIns.of(string(req.GetId())); standIn != nil {
			standIn.stop() // The host has given up the session, even if this call fails.
		}
		err := sessions.DestroySession(ctx, string(req.GetId()))
		s.hostSessions.forgetIfEnded(string(req.GetId()), err, true)
		return &proto.DestroySessionReply{}, err
	})
}

// Session returns a live session.
func (s *service) Session(ctx context.Context, req *proto.SessionRequest) (*proto.SessionReply, error) {
	return withSessions(ctx, s, reads, func(ctx context.Context, sessions backend.Sessions) (*proto.SessionReply, error) {
		live, err := sessions.Session(ctx, string(req.GetId()))
		return &proto.SessionReply{Session: sessionToProto(live)}, err
	})
}

// Sessions sends all live sessions in chunks.
func (s *service) Sessions(_ *proto.SessionsRequest, stream grpc.ServerStreamingServer[proto.SessionsChunk]) error {
	all, err := withSessions(stream.Context(), s, reads, func(ctx context.Context, sessions backend.Sessions) ([]*backend.Session, error) {
		return sessions.Sessions(ctx)
	})
	if err != nil {
		return err
	}
	size := func(s **backend.Session) int { return itemOverhead + len((*s).ID) + len((*s).Name) + len((*s).Data) }
	return sendChunks(all, size, func(part []*backend.Session, last bool) error {
		chunk := &proto.SessionsChunk{Sessions: make([]*proto.SessionInfo, len(part)), Last: last}
		for i, s := range part {
			chunk.Sessions[i] = sessionToProto(s)
		}
		return stream.Send(chunk)
	})
}

// invokeSessions is like invoke, but first checks that the plugin supports sessions.
func invokeSessions[T any](ctx context.Context, r remote, what effect, f func(context.Context) (T, error)) (T, error) {
	if err := r.require(backend.CanKeepSessions, ""); err != nil {
		var none T
		return none, err
	}
	return invoke(ctx, r.process, what, "", f)
}

// invokeForSession runs an RPC whose reply must contain a live session.
func (r remote) invokeForSession(ctx context.Context, f func(context.Context) (*proto.SessionReply, error)) (*backend.Session, error) {
	return invokeSessions(ctx, r, writes, func(ctx context.Context) (*backend.Session, error) {
		answer, err := f(ctx)
		if err == nil && answer.GetSession() == nil {
			err = errors.New("plugin: the answer has no session")
		}
		return sessionFromProto(answer.GetSession()), err
	})
}

// CreateSession creates a session; see backend.Sessions. Like all session calls, it fails with Invalid if
// the plugin does not support sessions.
func (r remote) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return r.createSession(ctx, opts, false)
}

// MinFencedTTL implements Client.MinFencedTTL.
func (c *process) MinFencedTTL() time.Duration { return cmp.Or(c.minFencedTTL, backend.MinTTL) }

// CreateLockSession creates a session that the plugin destroys when the host goes away.
func (r remote) CreateLockSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return r.createSession(ctx, opts, true)
}

func (r remote) createSession(ctx context.Context, opts backend.SessionOptions, forLocks bool) (*backend.Session, error) {
	if opts.Fenced && opts.TTL > 0 && opts.TTL < r.MinFencedTTL() {
		return nil, backend.Errorf(backend.Invalid, "",
			"this plugin does not support a TTL below %v; upgrade it, or use a longer TTL", r.MinFencedTTL())
	}
	var socket string
	if forLocks && isShort(opts.TTL) {
		// Without the socket, as when a cleaner has deleted its directory, the host's own renewals still keep the lock.
		var err error
		socket, err = r.renewals.listen(r.socketDir)
		if err != nil {
			r.logger.Warn("the plugin cannot renew this lock when the host is overloaded; restart the host to fix that", "error", err)
		}
	}
	return r.invokeForSession(ctx, func(ctx context.Context) (*proto.SessionReply, error) {
		return r.rpc.CreateSession(ctx, &proto.CreateSessionRequest{
			Name: []byte(opts.Name), TtlNs: int64(opts.TTL), Behavior: []byte(opts.Behavior), LockDelayNs: int64(opts.LockDelay), Data: opts.Data,
			ForLocks: forLocks, Fenced: opts.Fenced, RenewalSocket: []byte(socket),
		})
	})
}

// RenewSession restarts the session's TTL.
func (r remote) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	return r.invokeForSession(ctx, func(ctx context.Context) (*proto.SessionReply, error) {
		return r.rpc.RenewSession(ctx, &proto.RenewSessionRequest{Id: []byte(id)})
	})
}

// DestroySession ends the session.
func (r remote) DestroySession(ctx context.Context, id string) error {
	_, err := invokeSessions(ctx, r, writes, func(ctx context.Context) (*proto.DestroySessionReply, error) {
		return r.rpc.DestroySession(ctx, &proto.DestroySessionRequest{Id: []byte(id)})
	})
	return err
}

// Session returns the live session with that ID, or nil.
func (r remote) Session(ctx context.Context, id string) (*backend.Session, error) {
	return invokeSessions(ctx, r, reads, func(ctx context.Context) (*backend.Session, error) {
		answer, err := r.rpc.Session(ctx, &proto.SessionRequest{Id: []byte(id)})
		return sessionFromProto(answer.GetSession()), err
	})
}

// Sessions returns all live sessions, sorted by ID.
func (r remote) Sessions(ctx context.Context) ([]*backend.Session, error) {
	return invokeSessions(ctx, r, reads, func(ctx context.Context) ([]*backend.Session, error) {
		stream, err := r.rpc.Sessions(ctx, &proto.SessionsRequest{})
		if err != nil {
			return nil, err
		}
		var all []*backend.Session
		err = receiveChunks(stream.Recv, func(chunk *proto.SessionsChunk) {
			for _, p := range chunk.GetSessions() {
				all = append(all, sessionFromProto(p))
			}
		})
		return all, err
	})
}
