package plugin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// scriptedFeed is a store whose change feed is a function.
type scriptedFeed struct {
	*memory.Store
	changes func(context.Context, backend.ChangesQuery) (*backend.ChangesResult, error)
}

func (s scriptedFeed) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	return s.changes(ctx, q)
}

// connectToFeed returns a client whose plugin answers every call of Changes with r and err.
func connectToFeed(t *testing.T, r *backend.ChangesResult, err error) (*process, rawClient) {
	t.Helper()
	return connect(t, scriptedFeed{memory.New(backend.DefaultLimits()), func(context.Context, backend.ChangesQuery) (*backend.ChangesResult, error) {
		return r, err
	}}, nil)
}

// The largest result arrives unchanged, in chunks that even gRPC's default message size allows.
func TestChangesAreChunked(t *testing.T) {
	want := &backend.ChangesResult{Cursor: backend.Cursor(strings.Repeat("c", backend.MaxCursorSize)), More: true}
	for i := range backend.MaxChangedKeys {
		want.Keys = append(want.Keys, fmt.Sprintf("%0*d\xff", backend.DefaultMaxKeySize-1, i))
	}
	c, rpc := connectToFeed(t, want, nil)
	got, err := c.Changes(t.Context(), backend.ChangesQuery{Cursor: "c"})
	require.NoError(t, err)
	require.Equal(t, want, got)
	got, err = receiveChanges(rpc.Changes(t.Context(), &proto.ChangesRequest{}, grpc.MaxCallRecvMsgSize(4<<20)))
	require.NoError(t, err)
	require.Len(t, got.Keys, len(want.Keys))
}

func TestChangesErrors(t *testing.T) {
	for _, code := range []backend.Code{backend.TooOld, backend.Unsupported} {
		want := backend.Errorf(code, "app/", "the reason")
		c, _ := connectToFeed(t, nil, want)
		_, err := c.Changes(t.Context(), backend.ChangesQuery{Prefix: "app/", Cursor: "c"})
		require.Equal(t, want, err)
	}

	c, _ := connectToFeed(t, &backend.ChangesResult{Keys: []string{"k"}}, nil)
	_, err := c.Changes(t.Context(), backend.ChangesQuery{Cursor: "c"})
	require.ErrorIs(t, err, backend.ErrInternal)
	require.ErrorIs(t, err, errNoCursor)

	// Bytes that are not UTF-8 reach the backend, even from a host that checks nothing.
	_, rpc := connect(t, memory.New(backend.DefaultLimits()), nil)
	for _, req := range []*proto.ChangesRequest{{Prefix: []byte("\xff")}, {Cursor: []byte("\xff")}, {WaitNs: -1}} {
		_, err := receiveChanges(rpc.Changes(t.Context(), req))
		require.Equal(t, backend.Invalid, codeOf(err), "%v", req)
	}
}

// The backend gets the wait, and no deadline but the caller's.
func TestChangesHaveNoDefaultDeadline(t *testing.T) {
	want := backend.ChangesQuery{Prefix: "app/", Cursor: "c", Wait: backend.MaxChangesWait}
	c, _ := connect(t, scriptedFeed{memory.New(backend.DefaultLimits()), func(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
		if deadline, ok := ctx.Deadline(); ok || q != want {
			return nil, fmt.Errorf("got the query %+v and the deadline %v", q, deadline)
		}
		return &backend.ChangesResult{Cursor: "d"}, nil
	}}, nil)
	_, err := c.Changes(context.Background(), want)
	require.NoError(t, err)
}

// Calls that wait share a limit with watches, and hold up no other call.
func TestWaitingChangesAreBounded(t *testing.T) {
	c, _ := connect(t, memory.New(backend.DefaultLimits()), nil)
	first, err := c.Changes(t.Context(), backend.ChangesQuery{})
	require.NoError(t, err)
	wait := backend.ChangesQuery{Cursor: first.Cursor, Wait: backend.MaxChangesWait}
	c.watches.Store(maxWatches - 1)
	ended := make(chan error, 1)
	go func() {
		_, err := c.Changes(t.Context(), wait)
		ended <- err
	}()
	require.Eventually(t, func() bool { return c.watches.Load() == maxWatches }, time.Minute, time.Millisecond)

	_, err = c.Changes(t.Context(), wait)
	require.ErrorIs(t, err, backend.ErrNotReady)
	_, err = c.Watch(t.Context(), backend.WatchQuery{Key: "k"})
	require.ErrorIs(t, err, backend.ErrNotReady)
	_, err = c.Changes(t.Context(), backend.ChangesQuery{Cursor: first.Cursor})
	require.NoError(t, err)
	_, err = c.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.NoError(t, err)
	require.NoError(t, <-ended)
	require.EqualValues(t, maxWatches-1, c.watches.Load())
}

// Locks poll once they have their share of the waiting calls, so they never take the last ones.
func TestLocksLeaveRoomForWatches(t *testing.T) {
	c, _ := connect(t, memory.New(backend.DefaultLimits()), nil)
	c.watches.Store(admission.MaxLockWaits)
	_, err := remote{c}.Watch(t.Context(), backend.WatchQuery{Key: "lock"})
	require.ErrorIs(t, err, backend.ErrNotReady)
	_, err = c.Watch(t.Context(), backend.WatchQuery{Key: "k"})
	require.NoError(t, err)
	require.EqualValues(t, admission.MaxLockWaits, c.watches.Load())
}
