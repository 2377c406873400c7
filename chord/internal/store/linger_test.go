package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestLazyRequestWaitsForAReason checks how long the committer leaves a lazy request in its queue.
func TestLazyRequestWaitsForAReason(t *testing.T) {
	only := func(watched string) func(string) bool {
		return func(key string) bool { return key == watched }
	}
	for name, c := range map[string]struct {
		before, after func(s *Store)
		wait          time.Duration
	}{
		"nobody waits":       {wait: maxLinger},
		"a watcher has left": {before: func(s *Store) { s.HurryUntil()() }, wait: maxLinger},
		"a watcher waits":    {before: func(s *Store) { s.HurryUntil() }},
		"a watcher arrives":  {after: func(s *Store) { s.HurryUntil() }},
		"the key is watched": {before: func(s *Store) { s.HurryKeys(only("written")) }},
		"another is watched": {before: func(s *Store) { s.HurryKeys(only("other")) }, wait: maxLinger},
		"hurry":              {after: (*Store).Hurry},
		"another request":    {after: (*Store).MeasureSync},
		"a barrier":          {after: func(s *Store) { s.Barrier(func(error) {}) }},
		"close":              {after: func(s *Store) { s.commits.close() }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Store{}
				s.commits.init()
				if c.before != nil {
					c.before(s)
				}
				began, taken := time.Now(), make(chan []request)
				go func() {
					batch, _, _ := s.commits.take(nil, nil, 1<<20)
					taken <- batch
				}()
				s.commits.add(request{lazy: true, writes: []register.Write{{Key: "written"}}})
				synctest.Wait()
				if c.after != nil {
					c.after(s)
				}
				require.True(t, (<-taken)[0].lazy)
				require.Equal(t, c.wait, time.Since(began))
			})
		})
	}
}
