//go:build !chordpluginonly

package hosting

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// A host of 0.7.0 with standby reads has left a journal with a copy of a deleted secret. No listing shows it, and the
// next active server removes it.
func TestReleasedJournalIsRemoved(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, golden.Since("0.7.0")[0].UnpackBackups(dir))
	s, ctx := openOnDisk(t, dir+"/a")
	journal, err := readJournal(ctx, s)
	require.NoError(t, err)
	require.Contains(t, strings.Join(journal, ""), "a deleted secret")
	names, err := s.List(ctx, "", "", 0)
	require.NoError(t, err)
	require.Equal(t, []string{"app/", "binary ü", "k", "lock"}, names)

	lead(t, s)
	require.Eventually(t, func() bool {
		journal, err := readJournal(ctx, s)
		return err == nil && len(journal) == 0
	}, time.Minute, 10*time.Millisecond)
}

// readJournal returns the values of those keys that a journal of 0.7.0 can have: its head, and a slot for each segment.
func readJournal(ctx context.Context, s *Store) (values []string, _ error) {
	const slots = 120
	names := []string{"head"}
	for slot := range slots {
		names = append(names, fmt.Sprint(slot))
	}
	for _, name := range names {
		e, err := s.get(ctx, hostkeys.Journal+name)
		if err != nil {
			return nil, err
		}
		if e != nil {
			values = append(values, string(e.Value))
		}
	}
	return values, nil
}
