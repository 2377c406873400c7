package gossip

import (
	"fmt"
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/wiretest"
)

// adjustGoldenNode replaces the values that are out of range and clears the fields that are not
// part of the metadata.
func adjustGoldenNode(n *Node) {
	n.Role, n.RingID = RoleMember, "0102030405060708090a0b0c0d0e0f10"
	n.Expect, n.Level, n.Lag = 7, 2, 9
	n.State, n.GossipAddr = 0, ""
	n.Zone = "" // needs level 3
	n.Attended = false
}

func TestWireMetadata(t *testing.T) {
	wiretest.Check(t, "metadata", func(f *wiretest.File) {
		codec := wiretest.Codec[Node]{Encode: encodeMeta, Decode: decodeMeta, Adjust: adjustGoldenNode}
		codec.Filled(f, "member")

		// The bytes after the level are sent only when they are needed.
		n := Node{ID: ring.NodeID([]byte("client")), Name: "client", Role: RoleClient, Boot: 1}
		n.Level = 2
		codec.Value(f, "client with a level", n)
		n.Level, n.Zone = 3, "eu-west-1a"
		codec.Value(f, "client with a zone", n)
		n.Level, n.Zone, n.scope = 4, "", newScope("prod", "east")
		codec.Value(f, "client with a scope", n)
		codec.Value(f, "attended member", Node{ID: n.ID, Name: "member", Role: RoleMember, Boot: 1, Level: 5, Attended: true})
	})
}

func TestWireMessages(t *testing.T) {
	wiretest.Check(t, "messages", func(f *wiretest.File) {
		n := wiretest.Fill[Node]()
		adjustGoldenNode(&n)
		wiretest.Codec[Node]{
			Encode: encodeNotice,
			Decode: func(b []byte) (Node, error) {
				if b[0] != noticeVersion {
					return Node{}, fmt.Errorf("message %d is not a notice", b[0])
				}
				return decodeMeta(b[1:])
			},
		}.Value(f, "notice", n)

		wiretest.Codec[[]intent]{
			Encode: func(list *[]intent) ([]byte, error) { return encodeIntents(*list...), nil },
			Decode: decodeIntents,
		}.Value(f, "leave intents", []intent{
			{id: ring.NodeID([]byte("first")), boot: 0x1112131415161718},
			{id: ring.NodeID([]byte("second")), boot: 0x2122232425262728},
		})

		f.Text("name in memberlist", n.listName())
		f.Bytes("payload of a probe's ack", delegate{g: &Gossip{self: n}}.AckPayload())
	})
}
