package activehost

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A markedRing lists the prefixes prod/ and idle/, and has the given keys.
type markedRing struct {
	Ring
	keys map[string]*backend.Entry
}

func (markedRing) JobState(context.Context, string) (*backend.Entry, error) {
	return &backend.Entry{Value: []byte(`["prod/","idle/"]`)}, nil
}

func (r markedRing) Get(_ context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	return r.keys[key], nil
}

func TestClustersIncludeOneThatHasOnlyBeenImported(t *testing.T) {
	clusters, err := Clusters(t.Context(), markedRing{keys: map[string]*backend.Entry{"prod/" + hostkeys.Keyring: {}}})
	require.NoError(t, err)
	require.Equal(t, []ringadmin.HostCluster{{Prefix: "prod/"}}, clusters)
}

// Only the keys of a destination may be deleted, and only those of its own cluster.
func TestMigrationsAdviseByDirection(t *testing.T) {
	ring := markedRing{keys: map[string]*backend.Entry{
		hostkeys.Migration:           {Value: []byte(`{"start":"2026-01-01T00:00:00Z"}`)},
		"prod/" + hostkeys.Migration: {Value: hostkeys.DestinationMark(time.Now())},
	}}
	problems, err := Migrations(t.Context(), ring, "prod/")
	require.NoError(t, err)
	require.Len(t, problems, 2)
	require.Contains(t, problems[0].Message, "-reset")
	require.NotContains(t, problems[0].Message, "delete")
	require.Equal(t, problem.MigrationUnfinished, problems[1].Kind)
	require.Contains(t, problems[1].Message, `kv delete -recurse -yes prod/ and`)
}
