package chord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/gc"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/watch"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// sampleRequests returns a decodable request for each call up to CallSessions.
func sampleRequests() map[mesh.Type]any {
	conf := ringtest.Configuration(1, 2, 3)
	ballot := register.Ballot{Time: 1, Node: conf.New.Members[0].ID.Node()}
	fence := register.FenceEntry{Key: "lock"}
	return map[mesh.Type]any{
		core.CallConfiguration: []byte{},
		core.CallPrepareRing:   &bootstrap.PrepareRequest{Set: []ring.ID{conf.New.Members[0].ID}, Ballot: ballot},
		core.CallAcceptRing:    &bootstrap.AcceptRequest{Ballot: ballot, Configuration: conf.Encode()},
		core.CallScan:          &listing.ScanRequest{Epoch: 1},
		core.CallChanges:       &listing.ChangesRequest{Epoch: 1},
		core.CallInspect:       "key",
		core.CallChain:         &membership.ChainRequest{},
		core.CallChangeRing:    &membership.ChangeRequest{},
		core.CallProgress:      []byte{},
		core.CallImpose:        &membership.ImposeRequest{Configuration: conf.Force([]ring.ID{conf.New.Members[0].ID}).Encode()},
		core.CallPage:          &repair.PageRequest{Epoch: 1, For: conf.New.Members[0].ID.Bytes()},
		core.CallCells:         &repair.CellsRequest{Epoch: 1, Keys: []string{"key"}},
		core.CallIncarnation:   []byte{},
		core.CallDigest:        &repair.DigestRequest{Epoch: 1, For: conf.New.Members[0].ID.Bytes()},
		core.CallWritten:       &repair.WrittenRequest{Epoch: 1, For: conf.New.Members[0].ID.Bytes()},
		core.CallCompared:      &repair.ComparedRequest{Epoch: 1, From: conf.New.Members[0].ID.Bytes()},
		core.CallAdopt:         &repair.AdoptRequest{Epoch: 1},
		core.CallTombstones:    &gc.TombstonesRequest{Epoch: 1, Notes: []antientropy.Note{{Key: "key"}}},
		core.CallFeed:          &watch.FeedRequest{Begin: true},
		core.CallSessionKeys:   &kv.SessionKeysRequest{Epoch: 1, Session: "session"},
		core.CallInstallFence:  &fencing.InstallRequest{Entry: register.AppendFenceEntry(nil, &fence)},
		core.CallFenced:        &fencing.CellsRequest{Lock: "lock", Parts: []int{0}},
		core.CallSessions:      []byte{},
		core.CallMissing:       struct{}{},
	}
}

// TestCallsWithoutARing sends RPCs to a node that has no ring yet and to a client, and checks that both
// survive. A restarted member has no ring until its peers have verified its data directory, and they may
// call it in the meantime.
func TestCallsWithoutARing(t *testing.T) {
	for _, tc := range []struct {
		name          string
		asked, asking Config
		ready         bool
	}{
		{"no ring", Config{Name: "a", Memory: true, Expect: 3}, Config{Name: "b", Memory: true, Expect: 3}, false},
		{"a client", Config{Name: "a", Role: RoleClient}, Config{Name: "b", Memory: true, Expect: 1}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			asking := openNode(t, tc.asking)
			tc.asked.Seeds = []string{asking.GossipAddr()}
			asked := openNode(t, tc.asked)
			if tc.ready {
				waitReady(t, asked)
			}
			eventually(t, func() bool { return asking.core.Mesh.Connected(asked.core.ID.Node()) }, "the nodes are connected")
			calls := sampleRequests()
			for typ := core.CallConfiguration; typ <= core.CallSessions; typ++ {
				require.Contains(t, calls, typ)
				err := asking.core.Mesh.Call(within(t, testTimeout), asked.core.ID.Node(), typ, calls[typ], nil)
				if err != nil {
					require.ErrorAs(t, err, new(*mesh.RemoteError), "call %d", typ)
				}
				if typ == core.CallImpose && !tc.ready {
					var remote *mesh.RemoteError
					require.ErrorAs(t, err, &remote)
					require.Equal(t, core.CodeNotReady, remote.Code, "%v", err)
				}
			}
			require.NoError(t, asked.Err())
			require.Equal(t, tc.ready, asked.core.State() != nil)
		})
	}
}
