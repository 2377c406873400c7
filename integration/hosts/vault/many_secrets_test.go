package vault

import (
	"flag"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

const (
	// manySecrets is how many secrets exist before the kills. secretWriters is how many clients write them
	// concurrently.
	manySecrets, secretWriters = 10_000, 64
	// kills is how many times the active server is killed.
	kills = 3
)

var further = flag.Int64("further-secrets", 0, "number of extra secrets that TestKillWithManySecrets writes to a kv version 1 engine")

// Failover is fast, no matter how much the killed server wrote under its lock.
func TestKillWithManySecrets(t *testing.T) {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: secretWriters}}
	defer client.CloseIdleConnections()
	f, start := newFleet(t, vaultfleet.Config{Servers: 3, Client: client}), time.Now()
	runStage(t, f, func(s *stage) {
		startAndUnseal(s)
		s.ok(s.active(), http.MethodPost, "sys/mounts/further", object{"type": "kv"})
		s.writeSecrets(vaultfleet.KV+"/data/many", manySecrets)
	})
	for done := int64(0); done < *further; done += manySecrets {
		runStage(t, f, func(s *stage) { s.writeSecrets(fmt.Sprint("further/", done), min(manySecrets, *further-done)) })
	}
	t.Logf("wrote %d secrets in %.0f s", manySecrets+*further, time.Since(start).Seconds())
	runStage(t, f, func(s *stage) {
		for range kills {
			old := s.active()
			start = time.Now()
			_, err := old.Kill()
			s.must(err)
			next := s.active(old)
			after := time.Since(start)
			s.Logf("%s is active %.2f s after the SIGKILL of %s", next.Name, after.Seconds(), old.Name)
			s.restart(old)
		}
		require.Equal(s, float64(manySecrets), s.ok(s.nextServer(), http.MethodGet, fmt.Sprintf("%s/data/many/%d", vaultfleet.KV, manySecrets), nil).Get("data", "data", "n"))
	})
}

// writeSecrets writes count secrets under path, numbered from 1.
func (s *stage) writeSecrets(path string, count int64) {
	active := s.active()
	var n atomic.Int64
	var writing sync.WaitGroup
	errs := make(chan error, secretWriters)
	for range secretWriters {
		writing.Go(func() {
			for i := n.Add(1); i <= count; i = n.Add(1) {
				if _, err := active.Must(s.ctx, s.Root, http.MethodPost, fmt.Sprintf("%s/%d", path, i), object{"data": object{"n": i}}); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	writing.Wait()
	close(errs)
	for err := range errs {
		s.must(err)
	}
}
