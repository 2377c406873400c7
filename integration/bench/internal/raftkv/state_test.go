package raftkv

import (
	"bytes"
	"io"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func apply(t *testing.T, s *state, index uint64, writes ...write) any {
	t.Helper()
	data, err := encode(command{writes})
	require.NoError(t, err)
	return s.Apply(&raft.Log{Index: index, Data: data})
}

// sink is an in-memory raft.SnapshotSink.
type sink struct{ bytes.Buffer }

func (*sink) ID() string    { return "" }
func (*sink) Cancel() error { return nil }
func (*sink) Close() error  { return nil }

func TestState(t *testing.T) {
	s := newState()
	require.Equal(t, true, apply(t, s, 5, write{Key: "a/1", Value: []byte("x")}, write{Key: "a/2"}, write{Key: "b"}))
	require.Equal(t, false, apply(t, s, 6, write{Key: "b", Value: []byte("y")}, write{Key: "a/1", If: true, Index: 4}), "a failed condition must reject the whole command")
	require.Equal(t, true, apply(t, s, 7, write{Key: "a/2", Value: []byte("z"), If: true, Index: 5}, write{Key: "c", If: true}))
	require.Error(t, s.Apply(&raft.Log{Data: []byte("no command")}).(error))

	image, err := s.Snapshot()
	require.NoError(t, err)
	require.Equal(t, true, apply(t, s, 8, write{Key: "later"}))
	var saved sink
	require.NoError(t, image.Persist(&saved))
	restored := newState()
	require.NoError(t, restored.Restore(io.NopCloser(&saved)))
	require.Equal(t, []string{"a/1", "a/2", "b", "c"}, restored.names(""))
	require.Equal(t, []string{"a/1", "a/2"}, restored.names("a/"))
	e, ok := restored.get("a/2")
	require.True(t, ok)
	require.Equal(t, entry{[]byte("z"), 7}, e)
	_, ok = restored.get("a")
	require.False(t, ok)
}
