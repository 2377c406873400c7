package pgsocket

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// relays maps the names of all running agents to their relays. The names are unique across tests.
var (
	relays     sync.Map
	relayCount atomic.Int64
)

// A relay connects an agent to the others.
type relay struct {
	name   string
	answer atomic.Pointer[func(context.Context, *extension.StandbyRead) *extension.StandbyReply]
	// fault, if not nil, replaces the calls that arrive, which asked counts.
	fault atomic.Pointer[func(context.Context) error]
	asked atomic.Int64
}

func newRelay(t *testing.T) *relay {
	r := &relay{name: fmt.Sprint("agent", relayCount.Add(1))}
	relays.Store(r.name, r)
	t.Cleanup(func() { relays.Delete(r.name) })
	return r
}

func (r *relay) AnswerStandbys(answer func(context.Context, *extension.StandbyRead) *extension.StandbyReply) {
	r.answer.Store(&answer)
}

func (*relay) AskAgent(ctx context.Context, name string, read *extension.StandbyRead) (*extension.StandbyReply, error) {
	found, ok := relays.Load(name)
	if !ok {
		return nil, fmt.Errorf("there is no agent named %q", name)
	}
	other := found.(*relay)
	other.asked.Add(1)
	if fault := other.fault.Load(); fault != nil {
		return nil, (*fault)(ctx)
	}
	return (*other.answer.Load())(ctx, read), nil
}

// fallSilent makes the calls that arrive wait for their deadline.
func (r *relay) fallSilent() {
	r.fault.Store(new(func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}))
}

// read returns the value of a key as the server gets it, or "missing".
func (s *server) read(key string) string {
	t := s.agent.t
	value, found, err := s.Get(t.Context(), key)
	require.NoError(t, err)
	if !found {
		return "missing"
	}
	return string(value)
}

// findsActive asks for the lock's holder, as a standby does every few seconds, and reports whether there is one.
func (s *server) findsActive() bool {
	t := s.agent.t
	held, _, err := s.NewLock(hostkeys.ActiveLock, "read").Value(t.Context())
	require.NoError(t, err)
	return held
}

// position returns the log position, parsed as OpenBao does.
func (s *server) position() uint64 {
	t := s.agent.t
	var text string
	require.NoError(t, s.DB.QueryRowContext(t.Context(), hostsql.LogPosition).Scan(&text))
	var high, low uint32
	_, err := fmt.Sscanf(text, "%X/%X", &high, &low)
	require.NoError(t, err)
	return uint64(high)<<32 | uint64(low)
}
