package barrier_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// isolate drops all packets from and to one member.
func (m *member) isolate() {
	ringtest.SetRoute(m.t, func(p simnet.Packet) (time.Duration, bool) {
		return ringtest.LinkDelay, p.From != m.Core.Name && p.To != m.Core.Name
	})
}

// Only the first member has accepted the write that timed out. It is absent while the value is reaffirmed, and is part
// of the quorum afterward.
func reaffirmOverridesWrite(t *testing.T) {
	members := openRing(t, 3)
	a, b, c := members[0], members[1], members[2]
	for range 3 { // The member then holds the promises for its next write.
		a.Put(t, testKey, "old")
	}
	<-time.After(prompt)
	a.isolate()
	_, err := a.kv.Put(ringtest.Within(t, 20*time.Millisecond), testKey, []byte("new"), backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)

	require.NoError(t, c.kv.Reaffirm(c.ctx, testKey))
	require.Equal(t, "old", c.Get(t, testKey))
	c.isolate()
	require.Equal(t, "old", b.Get(t, testKey))
}

// The coordinator has timed out, and its commit arrives later. Reads see the old value until then.
func reaffirmRefusesIntent(t *testing.T) {
	m := openMember(t)
	m.Put(t, testKey, "old")
	registers := m.Replica.Registers(m.ctx)
	start, err := registers.NewID()
	require.NoError(t, err)
	id := register.TxnID{Start: start}
	change := func(key string, c register.Change) {
		_, err := registers.Change(key, c)
		require.NoError(t, err)
	}
	pending := register.Status{State: register.Pending, Keys: []string{testKey}}
	change(id.Key(), register.Change{Kind: register.Put, Data: register.AppendStatus(nil, &pending)})
	change(testKey, register.Change{Kind: register.Place, Txn: id, Data: []byte("new")})
	require.Equal(t, "old", m.Get(t, testKey))

	err = m.kv.Reaffirm(m.ctx, testKey)
	if backend.CodeOf(err) == backend.Conflict {
		m.Put(t, testKey, "old")
	} else {
		require.NoError(t, err)
	}
	change(id.Key(), register.Change{Kind: register.Commit})
	require.Equal(t, "old", m.Get(t, testKey))
}
