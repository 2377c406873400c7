package bootstrap

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func ballotAt(t uint64, i int) register.Ballot {
	return register.Ballot{Time: t, Node: ringtest.Member(i).ID.Node()}
}

// memoryAcceptor returns an acceptor that saves its state in *saved.
func memoryAcceptor(saved **acceptedConfig) *acceptor {
	return &acceptor{save: func(f *acceptedConfig) error { *saved = f; return nil }}
}

func TestAcceptorPromises(t *testing.T) {
	var saved *acceptedConfig
	v := memoryAcceptor(&saved)
	abc, bcd := ringtest.Configuration(0, 1, 2), ringtest.Configuration(1, 2, 3)
	ask := func(c *ring.Configuration, b register.Ballot) PrepareReply {
		return v.prepare(&PrepareRequest{Set: memberIDs(c), Ballot: b}, ringtest.Member(1))
	}
	require.Error(t, v.accept(ballotAt(5, 0), abc), "nothing was promised")

	require.Empty(t, ask(abc, ballotAt(5, 0)).Refused)
	p := ask(abc, ballotAt(5, 0))
	require.NotEmpty(t, p.Refused, "a ballot is promised once")
	require.Equal(t, ballotAt(5, 0), p.Above)
	require.NotEmpty(t, ask(bcd, ballotAt(4, 3)).Refused, "a lower ballot")
	require.Error(t, v.accept(ballotAt(5, 0), bcd), "promised to the other set")
	require.Error(t, v.accept(ballotAt(6, 0), abc), "not the promised ballot")

	// A higher ballot moves the promise to its own set, because only one set is promised at a time.
	require.Empty(t, ask(bcd, ballotAt(6, 3)).Refused)
	require.Error(t, v.accept(ballotAt(5, 0), abc), "the promise has moved to another set")
	require.Nil(t, saved)
	require.NoError(t, v.accept(ballotAt(6, 3), bcd))
	require.Same(t, bcd, saved.Configuration)

	// From here on the member is bound.
	p = ask(abc, ballotAt(9, 0))
	require.Contains(t, p.Refused, "[v1 v2 v3]")
	p = ask(bcd, ballotAt(7, 2))
	require.Empty(t, p.Refused)
	require.Equal(t, ballotAt(6, 3), p.At)
	c, err := ring.DecodeConfiguration(p.Accepted)
	require.NoError(t, err)
	require.Equal(t, bcd, c)
	require.Equal(t, ballotAt(8, 1), v.nextBallot(3, ringtest.Member(1).ID.Node()), "above the promised ballot")
	v.observe(ballotAt(11, 0))
	v.observe(ballotAt(10, 0))
	require.Equal(t, ballotAt(12, 1), v.nextBallot(3, ringtest.Member(1).ID.Node()), "above the observed ballot")
	require.Equal(t, ballotAt(30, 1), v.nextBallot(30, ringtest.Member(1).ID.Node()), "follows the clock")
}

func TestAcceptFailsIfSaveFails(t *testing.T) {
	broken := errors.New("broken")
	v := &acceptor{save: func(*acceptedConfig) error { return broken }}
	c := ringtest.Configuration(0, 1)
	require.Empty(t, v.prepare(&PrepareRequest{Set: memberIDs(c), Ballot: ballotAt(1, 0)}, ringtest.Member(0)).Refused)
	require.ErrorIs(t, v.accept(ballotAt(1, 0), c), broken)
	require.Nil(t, v.bound())
}

func TestAcceptorMayJoin(t *testing.T) {
	var saved *acceptedConfig
	v := memoryAcceptor(&saved)
	abc, bcd, def := ringtest.Configuration(0, 1, 2), ringtest.Configuration(1, 2, 3), ringtest.Configuration(3, 4, 5)
	require.True(t, v.mayJoin(def, nil), "not bound")
	require.Empty(t, v.prepare(&PrepareRequest{Set: memberIDs(abc), Ballot: ballotAt(1, 0)}, ringtest.Member(0)).Refused)
	require.True(t, v.mayJoin(def, nil), "a promise alone does not bind")
	require.NoError(t, v.accept(ballotAt(1, 0), abc))
	require.True(t, v.mayJoin(abc, nil))
	require.True(t, v.mayJoin(bcd, nil), "two of its founders are in that ring, so its own can never form")
	require.False(t, v.mayJoin(def, nil), "its own ring may already exist")
	require.False(t, v.mayJoin(def, map[ring.ID]ring.RingID{ringtest.Member(1).ID: abc.RingID, ringtest.Member(4).ID: def.RingID}))
	require.True(t, v.mayJoin(def, map[ring.ID]ring.RingID{ringtest.Member(1).ID: def.RingID}), "a founder joined that ring without having accepted")
}

// An accepted configuration survives a restart, but a promise does not.
func TestAcceptorAfterRestart(t *testing.T) {
	dir := t.TempDir()
	open := func() (*store.Store, *acceptor) {
		s, err := store.Open(store.Options{Dir: dir})
		require.NoError(t, err)
		v, err := loadAcceptor(s)
		require.NoError(t, err)
		return s, v
	}
	s, v := open()
	first := ringtest.Configuration(0, 1)
	set := memberIDs(first)
	require.Nil(t, v.bound())
	require.Empty(t, v.prepare(&PrepareRequest{Set: set, Ballot: ballotAt(7, 0)}, ringtest.Member(0)).Refused)
	require.NoError(t, s.Close())

	s, v = open()
	require.Error(t, v.accept(ballotAt(7, 0), first), "the promise was lost in the restart")
	require.Empty(t, v.prepare(&PrepareRequest{Set: set, Ballot: ballotAt(3, 0)}, ringtest.Member(0)).Refused)
	require.NoError(t, v.accept(ballotAt(3, 0), first))
	require.NoError(t, s.Close())

	s, v = open()
	require.Equal(t, first, v.bound())
	p := v.prepare(&PrepareRequest{Set: set, Ballot: ballotAt(3, 0)}, ringtest.Member(0))
	require.Equal(t, ballotAt(3, 0), p.Above, "the accepted ballot counts as a promise")
	require.NotEmpty(t, v.prepare(&PrepareRequest{Set: memberIDs(ringtest.Configuration(1, 2)), Ballot: ballotAt(9, 2)}, ringtest.Member(0)).Refused)
	require.Equal(t, ballotAt(3, 0), v.prepare(&PrepareRequest{Set: set, Ballot: ballotAt(4, 0)}, ringtest.Member(0)).At)
	require.NoError(t, s.Close())
}

// A proposer adopts the accepted configuration with the highest ballot.
func TestProposeBuildsOnAccepted(t *testing.T) {
	x, y := ringtest.Configuration(0, 1), ringtest.Configuration(0, 1)
	saved := make([]*acceptedConfig, 2)
	acceptors := []*acceptor{memoryAcceptor(&saved[0]), memoryAcceptor(&saved[1])}
	for i, c := range []*ring.Configuration{y, x} { // the member with the lower ID has the higher ballot
		b := ballotAt(uint64(9-i), 0)
		require.Empty(t, acceptors[i].prepare(&PrepareRequest{Set: memberIDs(c), Ballot: b}, ringtest.Member(i)).Refused)
		require.NoError(t, acceptors[i].accept(b, c))
	}
	var chosen []bool
	conf, err := propose([]founder{{ringtest.Member(0).ID, "v0"}, {ringtest.Member(1).ID, "v1"}}, ballotAt(20, 1), 3,
		func(f founder, req *PrepareRequest) (PrepareReply, error) {
			i := int(f.name[1] - '0')
			return acceptors[i].prepare(req, ringtest.Member(i)), nil
		},
		func(f founder, req *AcceptRequest) error {
			chosen = append(chosen, req.Chosen)
			c, err := ring.DecodeConfiguration(req.Configuration)
			require.NoError(t, err)
			if req.Chosen {
				return errors.New("the notification is lost")
			}
			return acceptors[f.name[1]-'0'].accept(req.Ballot, c)
		})
	require.NoError(t, err)
	require.Equal(t, y, conf)
	require.Equal(t, []bool{false, false, true, true}, chosen)
	require.Equal(t, y, saved[1].Configuration)
}
