package plugin

import (
	"context"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// Fence fences off the former holders of a lock.
func (s *service) Fence(ctx context.Context, req *proto.FenceRequest) (*proto.FenceReply, error) {
	return withBackend(ctx, s, writes, func(ctx context.Context, b backend.Backend) (*proto.FenceReply, error) {
		f := fenceFromProto(req.GetFence())
		fencer, err := asCapable[backend.Fencer](b, backend.CanFence, f.Key)
		if err != nil {
			return nil, err
		}
		return &proto.FenceReply{}, fencer.Fence(ctx, f)
	})
}

// Fence implements Client.Fence.
func (c *process) Fence(ctx context.Context, f backend.Fence) error {
	if err := c.require(backend.CanFence, f.Key); err != nil {
		return err
	}
	_, err := invoke(ctx, c, writes, f.Key, func(ctx context.Context) (*proto.FenceReply, error) {
		return c.rpc.Fence(ctx, &proto.FenceRequest{Fence: fenceToProto(f)})
	})
	return err
}

// asFenceAdmin returns b as a FenceAdmin, or an error for key if it is none.
func asFenceAdmin(b backend.Backend, key string) (backend.FenceAdmin, error) {
	admin, ok := b.(backend.FenceAdmin)
	if !ok || !backend.CapabilitiesOf(b).Has(backend.CanFence) {
		return nil, errNoFenceAdmin(key)
	}
	return admin, nil
}

func errNoFenceAdmin(key string) error {
	return &backend.Error{
		Code: backend.Invalid, Key: key, Cause: errors.ErrUnsupported,
		Message: "this plugin cannot list or drop fences; chord-plugin can from version 0.7.0 on",
	}
}

// Fences lists the fences.
func (s *service) Fences(ctx context.Context, _ *proto.FencesRequest) (*proto.FencesReply, error) {
	return withBackend(ctx, s, reads, func(ctx context.Context, b backend.Backend) (*proto.FencesReply, error) {
		admin, err := asFenceAdmin(b, "")
		if err != nil {
			return nil, err
		}
		all, err := admin.Fences(ctx)
		reply := &proto.FencesReply{}
		for _, f := range all {
			reply.Fences = append(reply.Fences, &proto.FenceInfo{Fence: fenceToProto(backend.Fence{Key: f.Key, Token: f.Token}), Held: f.Held})
		}
		return reply, err
	})
}

// DropFence removes the fence of a lock.
func (s *service) DropFence(ctx context.Context, req *proto.DropFenceRequest) (*proto.DropFenceReply, error) {
	return withBackend(ctx, s, writes, func(ctx context.Context, b backend.Backend) (*proto.DropFenceReply, error) {
		key := string(req.GetKey())
		admin, err := asFenceAdmin(b, key)
		if err != nil {
			return nil, err
		}
		dropped, err := admin.DropFence(ctx, key)
		return &proto.DropFenceReply{Dropped: dropped}, err
	})
}

// Fences implements Client.Fences.
func (c *process) Fences(ctx context.Context) ([]backend.FenceInfo, error) {
	if !slices.Contains(c.info.Capabilities, capabilityFenceAdmin) {
		return nil, errNoFenceAdmin("")
	}
	return invoke(ctx, c, reads, "", func(ctx context.Context) ([]backend.FenceInfo, error) {
		reply, err := c.fences.Fences(ctx, &proto.FencesRequest{})
		all := make([]backend.FenceInfo, len(reply.GetFences()))
		for i, info := range reply.GetFences() {
			f := fenceFromProto(info.GetFence())
			all[i] = backend.FenceInfo{Key: f.Key, Token: f.Token, Held: info.GetHeld()}
		}
		return all, err
	})
}

// DropFence implements Client.DropFence.
func (c *process) DropFence(ctx context.Context, key string) (bool, error) {
	if !slices.Contains(c.info.Capabilities, capabilityFenceAdmin) {
		return false, errNoFenceAdmin(key)
	}
	return invoke(ctx, c, writes, key, func(ctx context.Context) (bool, error) {
		reply, err := c.fences.DropFence(ctx, &proto.DropFenceRequest{Key: []byte(key)})
		return reply.GetDropped(), err
	})
}
