package plugin

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// stalling is a backend whose puts block until they are released, regardless of their context. Its key
// "unsendable" has an entry that cannot be marshaled.
type stalling struct {
	backend.Backend
	began, proceed chan struct{}
}

func (s stalling) Put(context.Context, string, []byte, backend.PutOptions) (uint64, error) {
	s.began <- struct{}{}
	<-s.proceed
	return 7, nil
}

func (s stalling) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if key == "unsendable" {
		return &backend.Entry{Session: "\xff"}, nil
	}
	return s.Backend.Get(ctx, key, opts)
}

// newBatchingClient returns a client that batches up to maxCalls calls, its backend, and a raw client of
// the same service.
func newBatchingClient(t *testing.T, maxCalls int) (*process, stalling, proto.BundlerClient) {
	b := stalling{memory.New(backend.DefaultLimits()), make(chan struct{}, maxBundled), make(chan struct{})}
	t.Cleanup(func() { close(b.proceed) })
	conn := dialServer(t, func(server *grpc.Server) {
		require.NoError(t, (&backendPlugin{service: serviceOf(b)}).GRPCServer(nil, server))
	})
	c, rpc := connectTo(t, proto.NewBackendClient(conn), nil), proto.NewBundlerClient(conn)
	require.Equal(t, maxBundled, c.maxBundled)
	c.batch = openBatchStream(rpc, maxCalls)
	t.Cleanup(c.batch.close)
	return c, b, rpc
}

// stall starts a put and returns once the backend has received it. The channel delivers the result.
func (s stalling) stall(ctx context.Context, c *process) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := c.Put(ctx, "k", nil, backend.PutOptions{})
		ended <- err
	}()
	<-s.began
	return ended
}

func TestBatchedCallsAreConcurrentAndBounded(t *testing.T) {
	c, b, _ := newBatchingClient(t, 2)
	get := func() error {
		_, err := c.Get(t.Context(), "k", backend.GetOptions{})
		return err
	}
	ctx, giveUp := context.WithCancel(t.Context())
	first := b.stall(ctx, c)
	require.NoError(t, get())
	second := b.stall(t.Context(), c)
	giveUp()
	require.Equal(t, backend.UnknownOutcome, backend.CodeOf(<-first))
	require.Equal(t, backend.NotReady, backend.CodeOf(get()), "an abandoned call still counts")
	b.proceed <- struct{}{}
	b.proceed <- struct{}{}
	require.NoError(t, <-second)
	require.NoError(t, get())
}

func TestPluginAnnouncesAdmissionControl(t *testing.T) {
	for _, linesUp := range []bool{false, true} {
		s := serviceOf(memory.New(backend.DefaultLimits()))
		s.linesUp = linesUp
		require.Equal(t, linesUp, connectTo(t, dial(t, s), nil).gate != nil)
	}
}

// A write that was still queued in the host when the plugin died is known to have had no effect.
func TestCallsQueueInTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const more = 44
		b := &batchStream{maxCalls: maxBundled, out: newOutbox[*proto.Call](), unanswered: map[uint64]chan<- *proto.Answer{}}
		c := &process{batch: b, gate: admission.NewWideGate(), limits: backend.DefaultLimits()}
		ended := make(chan backend.Code, admission.WideMaxConcurrent+more)
		for range cap(ended) {
			go func() {
				_, err := c.Put(t.Context(), "k", nil, backend.PutOptions{})
				ended <- backend.CodeOf(err)
			}()
		}
		synctest.Wait()
		require.Len(t, b.unanswered, admission.WideMaxConcurrent)
		b.deliver([]*proto.Answer{{Id: 1}})
		synctest.Wait()
		require.EqualValues(t, admission.WideMaxConcurrent+1, b.lastID, "the next call is admitted")

		b.fail(status.Error(codes.Unavailable, "gone"))
		count := map[backend.Code]int{}
		for range cap(ended) {
			count[<-ended]++
		}
		require.Equal(t, map[backend.Code]int{0: 1, backend.UnknownOutcome: admission.WideMaxConcurrent, backend.Closed: more - 1}, count)
	})
}

func TestCallsFallBackWhenBatchStreamBreaks(t *testing.T) {
	c, b, _ := newBatchingClient(t, maxBundled)
	put := b.stall(t.Context(), c)
	_, err := c.Get(t.Context(), "unsendable", backend.GetOptions{})
	require.Equal(t, backend.Internal, backend.CodeOf(err))
	require.Equal(t, backend.UnknownOutcome, backend.CodeOf(<-put))
	_, err = c.Get(t.Context(), "k", backend.GetOptions{})
	require.NoError(t, err)
}

func TestBundleWithThirdPartyHost(t *testing.T) {
	_, _, rpc := newBatchingClient(t, 0)
	stream, err := rpc.Bundle(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&proto.Calls{Calls: []*proto.Call{{Id: 1, Request: &proto.Call_Cancel{Cancel: true}}, {Id: 2}}}))
	m, err := stream.Recv()
	require.NoError(t, err)
	require.Len(t, m.GetAnswers(), 1)
	require.EqualValues(t, 2, m.GetAnswers()[0].GetId())
	require.EqualValues(t, backend.Invalid, m.GetAnswers()[0].GetError().GetCode())

	full := &batchServer{unanswered: map[uint64]context.CancelFunc{}}
	for id := range uint64(maxBundled) {
		full.unanswered[id] = nil
	}
	require.ErrorContains(t, full.dispatch(t.Context(), &proto.Call{Id: 1}), "use a unique id")
	require.ErrorContains(t, full.dispatch(t.Context(), &proto.Call{Id: maxBundled}), "wait for answers")
}

func TestSmallOvertakesLarge(t *testing.T) {
	o := newOutbox[string]()
	o.add("A", true)
	o.add("B", true)
	o.add("c", false)
	o.add("d", false)
	require.Equal(t, [][]string{{"c", "d"}, {"A"}}, o.take())
	o.add("e", false)
	require.Equal(t, [][]string{{"e"}, {"B"}}, o.take())
	require.Empty(t, o.take())
}

func TestPackedNames(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var items []backend.ListItem
		prefix := rapid.String().Draw(t, "prefix")
		for _, name := range rapid.SliceOf(rapid.String()).Draw(t, "names") {
			items = append(items, backend.ListItem{Name: prefix + name, Folded: rapid.Bool().Draw(t, "folded")})
		}
		chunk := packNames(items)
		back, err := unpackNames(nil, chunk)
		require.NoError(t, err)
		require.Equal(t, items, back)
		require.True(t, len(items) == 0 || len(chunk.Common) >= len(prefix))

		chunk.Names = append(chunk.Names, 'x')
		_, err = unpackNames(nil, chunk)
		require.ErrorIs(t, err, errPacked)
		chunk.Lengths = append(chunk.Lengths, rapid.Uint32Min(4).Draw(t, "length"))
		_, err = unpackNames(nil, chunk)
		require.ErrorIs(t, err, errPacked)
	})
	_, err := unpackNames(nil, &proto.ListChunk{Common: make([]byte, 1<<20), Lengths: make([]uint32, 1<<20)})
	require.ErrorIs(t, err, errPacked, "larger than any message")
}
