package chord

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/gc"
	"github.com/chord-plugin/chord-plugin/chord/internal/health"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	feedprotocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/snapshot"
	"github.com/chord-plugin/chord-plugin/chord/internal/watch"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/testutil/wiretest"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// A goldenCall ties the types of a call's request and reply to a golden file. The file is named
// after the call's number and name and mentions no Go type, so types can be renamed and moved.
type goldenCall struct {
	number mesh.Type
	file   string
	check  func(f *wiretest.File)
}

func pinCall[Request, Reply any](number mesh.Type, name string) goldenCall {
	return goldenCall{number, fmt.Sprintf("%02d-%s", number, name), func(f *wiretest.File) {
		wiretest.Reflective[Request](mesh.Marshal, mesh.Unmarshal).Struct(f, "request")
		wiretest.Reflective[Reply](mesh.Marshal, mesh.Unmarshal).Struct(f, "reply")
	}}
}

// pinExtendedCall is pinCall for a call that has gained fields. The two functions, which may be nil, clear
// those fields. Without them, a message must encode as it does on older members.
func pinExtendedCall[Request, Reply any](number mesh.Type, name string, olderRequest func(*Request), olderReply func(*Reply)) goldenCall {
	call := pinCall[Request, Reply](number, name)
	call.check = func(f *wiretest.File) {
		pinExtended(f, "request", olderRequest)
		pinExtended(f, "reply", olderReply)
	}
	return call
}

func pinExtended[T any](f *wiretest.File, name string, older func(*T)) {
	codec := wiretest.Reflective[T](mesh.Marshal, mesh.Unmarshal)
	codec.Adjust = older
	if codec.Struct(f, name); older != nil {
		codec.Value(f, name+" extended", wiretest.Fill[T]())
	}
}

// pinProgress pins a member's progress with the fields of each release.
func pinProgress() goldenCall {
	call := pinCall[[]byte, membership.ProgressReply](core.CallProgress, "progress")
	call.check = func(f *wiretest.File) {
		pinExtended[[]byte](f, "request", nil)
		withoutDamage := func(r *membership.ProgressReply) {
			r.ChecksDamage, r.UnreadableCount, r.Unreadable, r.UnknownDamage = false, 0, "", false
			r.Room, r.DataBytes, r.Stopping = 0, 0, false
		}
		reply := wiretest.Reflective[membership.ProgressReply](mesh.Marshal, mesh.Unmarshal)
		reply.Adjust = func(r *membership.ProgressReply) {
			withoutDamage(r)
			r.Zone, r.Unconfirmed = "", nil
		}
		reply.Struct(f, "reply")
		extended := wiretest.Fill[membership.ProgressReply]()
		withoutDamage(&extended)
		reply.Value(f, "reply extended", extended)
		damaged := wiretest.Fill[membership.ProgressReply]()
		damaged.Room, damaged.DataBytes, damaged.Stopping = 0, 0, false
		reply.Value(f, "reply with damage", damaged)
		reply.Value(f, "reply with sizes", membership.ProgressReply{Epoch: 1, Room: 2, DataBytes: 3})
		reply.Value(f, "reply of a stopping member", membership.ProgressReply{Epoch: 1, Stopping: true})
	}
	return call
}

// pinStatus pins the status with and without the fields for zones. Without them, it must encode as it does
// on members that predate zones.
func pinStatus() goldenCall {
	call := pinCall[health.StatusRequest, ringadmin.Status](core.CallStatus, "status")
	call.check = func(f *wiretest.File) {
		request := wiretest.Reflective[health.StatusRequest](mesh.Marshal, mesh.Unmarshal)
		plain := request
		plain.Adjust = func(r *health.StatusRequest) { r.Disk = false }
		plain.Struct(f, "request")
		request.Value(f, "request for the disk", health.StatusRequest{Disk: true})
		reply := wiretest.Reflective[ringadmin.Status](mesh.Marshal, mesh.Unmarshal)
		zoneless := reply
		zoneless.Adjust = func(s *ringadmin.Status) {
			s.Zone, s.ZoneMayFail, s.Zones, s.Copies, s.Warnings = "", nil, nil, 0, nil
			s.KeysExact, s.Hosted, s.NotReady, s.Unhealthy, s.Snapshots = false, false, "", nil, nil
			s.NeedsDamaged, s.DroppedCount, s.DroppedKeys = false, 0, ""
			s.Host, s.HostClusters, s.Diagnostics = nil, nil, nil
			s.RingName, s.AllUnavailable = "", false
			s.Increments, s.Standby = nil, nil
		}
		zoneless.Struct(f, "reply")
		status := wiretest.Fill[ringadmin.Status]()
		*status.ZoneMayFail = false // must not decode as nil
		// The agent adds these, so they never cross the mesh.
		status.Snapshots, status.Increments, status.Host, status.HostClusters = nil, nil, nil, nil
		ofStandby := status
		status.Standby = nil
		diagnosed := status
		status.Diagnostics = nil
		named := status
		status.RingName, status.AllUnavailable = "", false
		damaged := status
		status.NeedsDamaged, status.DroppedCount, status.DroppedKeys = false, 0, ""
		extended := status
		status.NotReady, status.Unhealthy = "", nil
		reply.Value(f, "reply with zones", status)
		reply.Value(f, "reply with conditions", extended)
		reply.Value(f, "reply with damage", damaged)
		reply.Value(f, "reply with a ring name", named)
		reply.Value(f, "reply with diagnostics", diagnosed)
		reply.Value(f, "reply of a standby", ofStandby)
	}
	return call
}

// goldenCalls lists every call with the types that its handler decodes and returns.
var goldenCalls = []goldenCall{
	pinCall[[]byte, []byte](core.CallConfiguration, "configuration"),
	pinCall[bootstrap.PrepareRequest, bootstrap.PrepareReply](core.CallPrepareRing, "prepare-ring"),
	pinCall[bootstrap.AcceptRequest, []byte](core.CallAcceptRing, "accept-ring"),
	pinCall[listing.ScanRequest, listing.ScanReply](core.CallScan, "scan"),
	pinCall[listing.ChangesRequest, listing.ChangesReply](core.CallChanges, "changes"),
	pinCall[string, health.InspectReply](core.CallInspect, "inspect"),
	pinCall[membership.ChainRequest, membership.ChainReply](core.CallChain, "chain"),
	pinExtendedCall[membership.ChangeRequest, []byte](core.CallChangeRing, "change-ring", func(r *membership.ChangeRequest) { r.Confirm = "" }, nil),
	pinProgress(),
	pinCall[membership.ImposeRequest, []byte](core.CallImpose, "impose"),
	pinCall[repair.PageRequest, repair.PageReply](core.CallPage, "page"),
	pinCall[repair.CellsRequest, repair.CellsReply](core.CallCells, "cells"),
	pinExtendedCall[bootstrap.IncarnationRequest](core.CallIncarnation, "lives", nil, func(r *bootstrap.IncarnationReply) { r.Time = 0 }),
	pinCall[repair.DigestRequest, repair.DigestReply](core.CallDigest, "digest"),
	pinExtendedCall[repair.ComparedRequest, []byte](core.CallCompared, "compared", func(r *repair.ComparedRequest) { r.Start = nil }, nil),
	pinCall[repair.WrittenRequest, repair.WrittenReply](core.CallWritten, "written"),
	pinCall[repair.AdoptRequest, repair.AdoptReply](core.CallAdopt, "adopt"),
	pinCall[repair.FloorRequest, struct{}](core.CallFloor, "floor"),
	pinExtendedCall[kv.TxnRequest, kv.TxnReply](core.CallTxn, "txn", func(r *kv.TxnRequest) {
		for i := range r.Ops {
			r.Ops[i].MayKeepIndex = false
		}
	}, nil),
	pinCall[repair.ScrubRequest, repair.ScrubReply](core.CallScrub, "scrub"),
	pinCall[gc.TombstonesRequest, gc.TombstonesReply](core.CallTombstones, "tombstones"),
	pinCall[watch.FeedRequest, watch.FeedReply](core.CallFeed, "feed"),
	pinCall[kv.SessionKeysRequest, kv.SessionKeysReply](core.CallSessionKeys, "held"),
	pinCall[fencing.InstallRequest, fencing.InstallReply](core.CallInstallFence, "install-fence"),
	pinCall[fencing.CellsRequest, fencing.CellsReply](core.CallFenced, "fenced"),
	pinCall[struct{}, kv.SessionsReply](core.CallSessions, "sessions"),
	pinCall[fencing.SumsRequest, fencing.SumsReply](core.CallFencedSums, "fenced-sums"),
	pinCall[snapshot.PauseRequest, []byte](core.CallPause, "stand-still"),
	pinCall[snapshot.ResumeRequest, snapshot.ResumeReply](core.CallResume, "go-on"),
	pinStatus(),
	pinCall[snapshot.ViewRequest, cut.PageReply](core.CallView, "view"),
	pinCall[feedprotocol.LogRequest, feedprotocol.LogReply](core.CallLog, "log"),
	pinCall[feedprotocol.CellsRequest, feedprotocol.CellsReply](core.CallLogCells, "log-cells"),
	pinCall[feed.TailRequest, feed.TailReply](core.CallLogTail, "log-tail"),
	pinCall[[]byte, []byte](core.CallProbe, "probe"),
	pinCall[replica.ExcuseRequest, struct{}](core.CallExcuse, "excuse"),
	pinCall[struct{}, bootstrap.MissingReply](core.CallMissing, "missing"),
	pinCall[extension.StandbyRead, extension.StandbyReply](core.CallStandbyRead, "standby-read"),
}

func TestWireCalls(t *testing.T) {
	var want, got []string
	for _, call := range goldenCalls {
		wiretest.Check(t, "calls/"+call.file, call.check)
		want = append(want, call.file+".txt")
	}
	files, err := os.ReadDir(filepath.Join(wiretest.Dir, "calls"))
	require.NoError(t, err)
	for _, file := range files {
		got = append(got, file.Name())
	}
	require.ElementsMatch(t, want, got, "a call was removed or renumbered, but older members still make it")
}

// TestWireReadsOlderFenceReply decodes the reply of a member that does not send Bound yet.
func TestWireReadsOlderFenceReply(t *testing.T) {
	var reply fencing.InstallReply
	require.NoError(t, mesh.Unmarshal([]byte("\x92\x07\xc4\x05known"), &reply))
	require.Equal(t, fencing.InstallReply{Epoch: 7, Known: []byte("known")}, reply)
}

// TestWireExchangesOlderScanReply passes a checksum to and from a member that does not know HadOpenVote yet.
func TestWireExchangesOlderScanReply(t *testing.T) {
	var reply listing.ScanReply
	require.NoError(t, mesh.Unmarshal([]byte("\x94\xc0\xc2\x07\xc4\x03sum"), &reply))
	require.Equal(t, listing.ScanReply{Counter: 7, Sum: []byte("sum")}, reply)

	type olderReply struct {
		Cells   []listing.Cell
		More    bool
		Counter uint64
		Sum     []byte
	}
	reply.HadOpenVote = true
	body, err := mesh.Marshal(&reply)
	require.NoError(t, err)
	var older olderReply
	require.NoError(t, mesh.Unmarshal(body, &older))
	require.Equal(t, olderReply{Counter: 7, Sum: []byte("sum")}, older)
}

// TestWireExchangesOlderScanRequest passes a request to and from a member that leaves no cells out of a page.
func TestWireExchangesOlderScanRequest(t *testing.T) {
	var req listing.ScanRequest
	require.NoError(t, mesh.Unmarshal([]byte("\x97\x01\xa1p\xa0\x02\xc2\xc0\xc3"), &req))
	require.Equal(t, listing.ScanRequest{Epoch: 1, Prefix: "p", Limit: 2, Sums: true}, req)

	type olderRequest struct {
		Epoch         uint64
		Prefix, After string
		Limit         int
		Values        bool
		Down          []ring.Node
		Sums          bool
	}
	req.Separator, req.Samples, req.Names, req.Keys = "/", 4, 5, []string{"p1", "p2"}
	body, err := mesh.Marshal(&req)
	require.NoError(t, err)
	var older olderRequest
	require.NoError(t, mesh.Unmarshal(body, &older))
	require.Equal(t, olderRequest{Epoch: 1, Prefix: "p", Limit: 2, Sums: true}, older)
}

// TestWireExchangesOlderPause passes a pause to and from a node that does not know PauseID yet.
func TestWireExchangesOlderPause(t *testing.T) {
	var req listing.ChangesRequest
	require.NoError(t, mesh.Unmarshal([]byte("\x96\x01\xa1p\xa0\x02\xc2\x03"), &req))
	require.Equal(t, listing.ChangesRequest{Epoch: 1, Prefix: "p", Since: 2, Pause: 3}, req)

	type olderRequest struct {
		Epoch         uint64
		Prefix, After string
		Since         uint64
		Values        bool
		Pause         int64
	}
	req.PauseID = 4
	body, err := mesh.Marshal(&req)
	require.NoError(t, err)
	var older olderRequest
	require.NoError(t, mesh.Unmarshal(body, &older))
	require.Equal(t, olderRequest{Epoch: 1, Prefix: "p", Since: 2, Pause: 3}, older)
}

func TestWireCoversEveryHandler(t *testing.T) {
	node := openNode(t, Config{Name: "member", Memory: true, Expect: 1})
	// The mesh does not export its tables of handlers. They do not change after it has started.
	registered := func(table string) (numbers []int) {
		handlers := reflect.ValueOf(node.core.Mesh).Elem().FieldByName(table)
		for i := range handlers.Len() {
			if !handlers.Index(i).IsNil() {
				numbers = append(numbers, i)
			}
		}
		return numbers
	}
	var pinned []int
	for _, call := range goldenCalls {
		pinned = append(pinned, int(call.number))
	}
	require.ElementsMatch(t, pinned, registered("calls"), "every registered call needs an entry in goldenCalls")
	require.Equal(t, []int{int(core.SendRegister), int(core.SendVote)}, registered("sends"), "a new one-way message needs a golden test, as in package register")
}

// TestWireNumbers pins the constants that are sent as numbers.
func TestWireNumbers(t *testing.T) {
	wiretest.Check(t, "numbers", func(f *wiretest.File) {
		f.Text("register message", fmt.Sprintf("%d", core.SendRegister))
		f.Text("vote message", fmt.Sprintf("%d", core.SendVote))
		f.Text("error codes", fmt.Sprint([]uint32{core.CodeNotReady, core.CodeStaleEpoch, core.CodeStore, core.CodeRefused}))
		f.Text("selections of a page", fmt.Sprintf("%d", []repair.Selection{repair.SelectAll, repair.SelectNew, repair.SelectShared}))
	})
}

// TestWirePayloads pins the formats that calls carry in byte slices. Package register pins those
// of cells and fence entries.
func TestWirePayloads(t *testing.T) {
	wiretest.Check(t, "payloads", func(f *wiretest.File) {
		member := wiretest.Reflective[ring.Member](json.Marshal, json.Unmarshal)
		member.Filled(f, "member with a zone")
		member.Adjust = func(m *ring.Member) { m.Zone = "" }
		member.Filled(f, "member")

		configuration := wiretest.Codec[ring.Configuration]{
			Encode: func(c *ring.Configuration) ([]byte, error) { return c.Encode(), nil },
			// DecodeConfiguration would refuse the filled value, which is not a valid ring.
			Decode: func(b []byte) (c ring.Configuration, err error) {
				err = json.Unmarshal(b[1:], &c)
				return c, err
			},
			Adjust: func(c *ring.Configuration) {
				c.Level, c.ACLs = 2, false
				for _, side := range c.Sides() {
					for i := range side.Members {
						side.Members[i].Zone = ""
					}
				}
			},
		}
		configuration.Filled(f, "configuration")
		zoned := wiretest.Fill[ring.Configuration]()
		zoned.Level, zoned.ACLs = 3, false
		configuration.Value(f, "configuration with zones", zoned)
		zoned.Level, zoned.ACLs = 5, true
		configuration.Value(f, "configuration with ACLs", zoned)

		wiretest.Reflective[ringadmin.ZoneChange](json.Marshal, json.Unmarshal).Filled(f, "unconfirmed change")

		wiretest.Codec[[]antientropy.Note]{
			Encode: func(notes *[]antientropy.Note) (b []byte, _ error) {
				for _, n := range *notes {
					b = antientropy.AppendNote(b, []byte(n.Key), n.Accepted(), n.Live)
				}
				return b, nil
			},
			Decode: func(b []byte) ([]antientropy.Note, error) { return antientropy.Unpack(b, 0) },
		}.Filled(f, "packed notes")

		cell := register.Cell{Accepted: register.Ballot{Time: 9, Node: 1}, Value: register.Value{
			Live: true, Data: []byte("data"), Flags: 2, Create: 3,
			Lineage: []register.Past{{Write: register.Ballot{Time: 8, Node: 4}, Op: register.Ballot{Time: 7, Node: 5}}},
		}}
		var page cut.PageReply
		for _, intent := range []*register.Intent{nil, new(wiretest.Fill[register.Intent]())} {
			cell.Value.Intent = intent
			for _, whole := range []bool{true, false} {
				require.NoError(t, page.Add([]byte("key"), register.AppendCell(nil, &cell), whole))
			}
		}
		f.Bytes("rows of a snapshot view", page.Rows)
	})
}
