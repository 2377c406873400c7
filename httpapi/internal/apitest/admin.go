package apitest

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// Admin is a fake ringadmin.Admin for a ring of two members, one of them suspect.
type Admin struct {
	NodeStatus ringadmin.Status
	Err        error
	// OnLeave, OnRemove and OnVerify, if set, implement the corresponding methods.
	OnLeave  func(ctx context.Context) error
	OnRemove func(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error)
	OnVerify func(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error)
}

func (a *Admin) Status(context.Context) (*ringadmin.Status, error) {
	s := a.NodeStatus
	return &s, a.Err
}

func (a *Admin) Members(context.Context) ([]ringadmin.Member, error) {
	return []ringadmin.Member{
		{Name: "a", ID: "node-a", Role: "member", State: "alive", GossipAddr: "127.0.0.1:7946", MeshAddr: "127.0.0.1:7947", HTTPAddr: "127.0.0.1:8500", Version: "1.2.3"},
		{Name: "b", ID: "node-b", Role: "member", State: "suspect", GossipAddr: "[::1]:7956", MeshAddr: "[::1]:7957"},
		{Name: "c", ID: "node-c", Role: "client", State: "dead", GossipAddr: "unknown"},
		{Name: "d", ID: "node-d", Role: "client", State: "left", GossipAddr: "127.0.0.1:99999"},
		{Name: "e", ID: "node-e", Role: "member", State: "new to us", GossipAddr: "127.0.0.1:1"},
	}, a.Err
}

func (a *Admin) Ring(context.Context) (*ringadmin.Ring, error) {
	return &ringadmin.Ring{RingID: "ring-1", Epoch: 7, Joint: true, Replicas: 5, Level: 1, Change: "waits for b", Members: []ringadmin.RingMember{
		{Name: "a", ID: "node-a", State: "alive", Addr: "127.0.0.1:7947", Tokens: 64, Share: 0.5, Synced: true},
		{Name: "b", ID: "node-b", State: "suspect", Addr: "[::1]:7957", Tokens: 64, Share: 0.5, Change: "joins",
			Sync: &ringadmin.SyncProgress{Keys: 10, Bytes: 20, Rate: 1.5, Done: 0.25, SecondsLeft: 30}},
	}}, a.Err
}

func (a *Admin) Locate(_ context.Context, key string) (*ringadmin.Location, error) {
	return &ringadmin.Location{Key: key, Points: []string{"00ff"}, Owners: []ringadmin.OwnerCopy{
		{Name: "a", ID: "node-a", State: "alive", Ballot: "12.node-a", Index: 12, Live: true},
		{Name: "b", ID: "node-b", State: "dead", Error: "no answer"},
	}}, a.Err
}

func (a *Admin) Statuses(ctx context.Context) (map[string]*ringadmin.Status, error) {
	s, err := a.Status(ctx)
	return map[string]*ringadmin.Status{s.ID: s, "node-b": {Name: "b", ID: "node-b", Keys: 7}}, err
}

func (a *Admin) Leave(ctx context.Context) error {
	if a.OnLeave == nil {
		return a.Err
	}
	return a.OnLeave(ctx)
}

func (a *Admin) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	if a.OnRemove == nil {
		return &ringadmin.RemoveReport{}, a.Err
	}
	return a.OnRemove(ctx, req)
}

func (a *Admin) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	if a.OnVerify == nil {
		return &ringadmin.VerifyPage{}, a.Err
	}
	return a.OnVerify(ctx, q)
}

// NewAdmin returns the Admin of the serving member "a".
func NewAdmin() *Admin {
	return &Admin{NodeStatus: ringadmin.Status{
		Name: "a", ID: "node-a", Version: "1.2.3", Role: "member", State: "serving", RingID: "ring-1", Epoch: 7, Quorum: true,
		Alive: 2, Members: 2, Keys: 10, DiskBytes: 4096, UptimeSeconds: 1.5,
		GossipAddr: "127.0.0.1:7946", MeshAddr: "127.0.0.1:7947", HTTPAddr: "127.0.0.1:8500", DataDir: "/data", PeersConnected: 1,
		Change: "waits for b", Repair: &ringadmin.RepairStatus{Running: true, With: "b", Done: 0.5, Behind: []string{"b"}, Received: 3, Given: 4, LastSeconds: -1},
	}}
}
