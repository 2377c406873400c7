package barrier_test

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/health"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/snapshot"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// A request calls one of a member's RPC handlers through the mesh, and reports whether the reply shows testKey.
type request struct {
	name string
	send func(ctx context.Context, m *member, epoch uint64) (found bool, err error)
}

func call[Reply any](ctx context.Context, m *member, t mesh.Type, req any) (reply Reply, err error) {
	err = m.Core.Mesh.Call(ctx, m.Core.ID.Node(), t, req, &reply)
	return reply, err
}

// ask sends a request for the member's current epoch.
func (m *member) ask(ctx context.Context, r request) error {
	_, err := r.send(ctx, m, m.conf().Epoch)
	return err
}

var (
	listScan = request{"scan", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		reply, err := call[listing.ScanReply](ctx, m, core.CallScan, &listing.ScanRequest{Epoch: epoch, Prefix: testPrefix})
		return len(reply.Cells) > 0, err
	}}
	listChanges = request{"changes", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		origin, _ := m.Core.Store.LogOrigin()
		reply, err := call[listing.ChangesReply](ctx, m, core.CallChanges, &listing.ChangesRequest{Epoch: epoch, Prefix: testPrefix, Since: origin.Number})
		return len(reply.Cells) > 0, err
	}}
	feedLog = request{"feed log", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		origin, _ := m.Core.Store.LogOrigin()
		reply, err := call[protocol.LogReply](ctx, m, core.CallLog, &protocol.LogRequest{
			Epoch: epoch, After: protocol.Position{Log: origin.Log, Number: origin.Number}, Limit: 10, Keys: []string{testKey},
		})
		return len(reply.Entries) > 0, err
	}}
	feedCells = request{"feed cells", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		reply, err := call[protocol.CellsReply](ctx, m, core.CallLogCells, &protocol.CellsRequest{Epoch: epoch})
		return len(reply.Cells) > 0, err
	}}
	sessionKeys = request{"session keys", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		reply, err := call[kv.SessionKeysReply](ctx, m, core.CallSessionKeys, &kv.SessionKeysRequest{Epoch: epoch, Session: testSession})
		return len(reply.Keys) > 0, err
	}}
	copyPage = request{"page", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		reply, err := call[repair.PageReply](ctx, m, core.CallPage, &repair.PageRequest{Epoch: epoch, For: m.Core.ID.Bytes()})
		return len(reply.Copies) > 0, err
	}}
	copyPageOfKeys = request{"page of keys", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		reply, err := call[repair.PageReply](ctx, m, core.CallPage, &repair.PageRequest{Epoch: epoch, For: m.Core.ID.Bytes(), Keys: []string{testKey}})
		return len(reply.Copies) > 0, err
	}}
	copyCells = request{"cells", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		reply, err := call[repair.CellsReply](ctx, m, core.CallCells, &repair.CellsRequest{Epoch: epoch, Keys: []string{testKey}})
		return err == nil && len(reply.Cells[0]) > 0, err
	}}
	inspect = request{"inspect", func(ctx context.Context, m *member, _ uint64) (bool, error) {
		reply, err := call[health.InspectReply](ctx, m, core.CallInspect, testKey)
		return reply.Live, err
	}}
	pauseAndView = request{"cut", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		if _, err := call[[]byte](ctx, m, core.CallPause, &snapshot.PauseRequest{ID: 1, Epoch: epoch, Most: time.Hour}); err != nil {
			return false, err
		}
		reply, err := call[cut.PageReply](ctx, m, core.CallView, &snapshot.ViewRequest{ID: 1})
		return len(reply.Rows) > 0, err
	}}
	// installFence reports whether the search for writes, which follows it, would see testKey.
	installFence = request{"install fence", func(ctx context.Context, m *member, _ uint64) (bool, error) {
		_, err := call[fencing.InstallReply](ctx, m, core.CallInstallFence, &fencing.InstallRequest{Entry: testTable[0]})
		return hasKey(m.t, m.Core.Store), err
	}}
)

// The replies to these requests never show testKey.
var (
	fencedCells = request{"fenced cells", func(ctx context.Context, m *member, _ uint64) (bool, error) {
		_, err := call[fencing.CellsReply](ctx, m, core.CallFenced, &fencing.CellsRequest{Lock: testFence.Key, Parts: []int{register.FencedPart(testKey)}})
		return false, err
	}}
	fencedSums = request{"fenced sums", func(ctx context.Context, m *member, _ uint64) (bool, error) {
		_, err := call[fencing.SumsReply](ctx, m, core.CallFencedSums, &fencing.SumsRequest{By: m.conf().Nodes()})
		return false, err
	}}
	digest = request{"digest", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		_, err := call[repair.DigestReply](ctx, m, core.CallDigest, &repair.DigestRequest{Epoch: epoch, For: m.Core.ID.Bytes()})
		return false, err
	}}
	adopt = request{"adopt", func(ctx context.Context, m *member, epoch uint64) (bool, error) {
		_, err := call[repair.AdoptReply](ctx, m, core.CallAdopt, &repair.AdoptRequest{Epoch: epoch, Fences: testTable})
		return false, err
	}}
)
