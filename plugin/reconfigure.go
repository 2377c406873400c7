package plugin

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// This file implements the calls that reconfigure or repair the ring: first the plugin's side, then the
// host's.

// Leave removes this node from the ring.
func (s *service) Leave(ctx context.Context, _ *proto.LeaveRequest) (*proto.LeaveReply, error) {
	return withAdmin(ctx, s, writes, func(ctx context.Context, a ringadmin.Admin) (*proto.LeaveReply, error) {
		return &proto.LeaveReply{}, a.Leave(ctx)
	})
}

// Remove removes members from the ring.
func (s *service) Remove(ctx context.Context, req *proto.RemoveRequest) (*proto.Document, error) {
	names := make([]string, len(req.GetNames()))
	for i, name := range req.GetNames() {
		names[i] = string(name)
	}
	return withAdminJSON(ctx, s, writes, func(ctx context.Context, a ringadmin.Admin) (*ringadmin.RemoveReport, error) {
		return a.Remove(ctx, ringadmin.RemoveRequest{Names: names, Force: req.GetForce(), Confirm: req.GetConfirm()})
	})
}

// Verify compares the copies of a page of keys.
func (s *service) Verify(ctx context.Context, req *proto.VerifyRequest) (*proto.Document, error) {
	return withAdminJSON(ctx, s, verifyEffect(req.GetRepair()), func(ctx context.Context, a ringadmin.Admin) (*ringadmin.VerifyPage, error) {
		return a.Verify(ctx, ringadmin.VerifyQuery{After: string(req.GetAfter()), Limit: int(req.GetLimit()), Repair: req.GetRepair()})
	})
}

// verifyEffect returns the effect of Verify, which writes only if it repairs.
func verifyEffect(repair bool) effect { return effect(repair) }

// Leave implements Client.Leave.
func (c *process) Leave(ctx context.Context) error {
	_, err := invoke(ctx, c, writes, "", func(ctx context.Context) (*proto.LeaveReply, error) {
		return c.rpc.Leave(ctx, &proto.LeaveRequest{})
	})
	if err == nil {
		c.left.Store(true)
	}
	return err
}

// Remove implements Client.Remove.
func (c *process) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	names := make([][]byte, len(req.Names))
	for i, name := range req.Names {
		names[i] = []byte(name)
	}
	return invokeJSON[*ringadmin.RemoveReport](ctx, c, writes, "", func(ctx context.Context) (*proto.Document, error) {
		return c.rpc.Remove(ctx, &proto.RemoveRequest{Names: names, Force: req.Force, Confirm: req.Confirm})
	})
}

// Verify implements Client.Verify.
func (c *process) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	return invokeJSON[*ringadmin.VerifyPage](ctx, c, verifyEffect(q.Repair), "", func(ctx context.Context) (*proto.Document, error) {
		return c.rpc.Verify(ctx, &proto.VerifyRequest{After: []byte(q.After), Limit: int64(q.Limit), Repair: q.Repair})
	})
}
