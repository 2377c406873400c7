package vault

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// freezeWithPluginFor and freezeAloneFor are how long the server stays frozen with and without its
	// plugin.
	freezeWithPluginFor = time.Minute
	freezeAloneFor      = 25 * time.Second
	// writesWhileFrozen is how many writes must be acknowledged during the freeze. It is low because every
	// third request of the load blocks at the frozen server.
	writesWhileFrozen = 20
	// queued is how many requests of each kind are sent to the frozen server.
	queued = 20
	// headStart is how long Vault gets to start the requests that its frozen plugin blocks. It is far below
	// the TTL of Vault's session.
	headStart = 2 * time.Second
	// witness is a secret that the frozen server has read and its successor changes.
	witness = vaultfleet.KV + "/data/witness"
	// fencedText appears in the error of a write whose lock has passed to another holder.
	fencedText = "lock has changed ownership before attempting write"
)

func freezeBoth(s *stage) { freeze(s, "frozen", true, freezeWithPluginFor, false) }

func freezeAlone(s *stage) { freeze(s, "alone", false, freezeAloneFor, false) }

// Without Vault's own cache, reads that were blocked at a frozen server are not stale either.
func TestFreezeWithoutCache(t *testing.T) {
	runStage(t, newFleet(t, vaultfleet.Config{Servers: 3, Settings: "disable_cache = true"}), func(s *stage) {
		startAndUnseal(s)
		require.Zero(s, freeze(s, "uncached", true, freezeAloneFor, true), "stale reads")
	})
}

// freeze checks that another server takes over from a frozen one, and that no write queued at the frozen
// server takes effect after it resumes. If reading is set, Vault has reads in progress when it is frozen.
// freeze returns how many of the blocked reads returned stale data from Vault's cache.
func freeze(s *stage, name string, withPlugin bool, length time.Duration, reading bool) (stale int) {
	s.underLoad(name, func(l *vaultfleet.Load) {
		old := s.active()
		s.ok(old, http.MethodPost, witness, map[string]any{"data": map[string]any{"n": 1}})
		s.ok(old, http.MethodGet, witness, nil)
		offset := old.LogSize()

		start := time.Now()
		defer func() { s.must(old.Thaw()) }()
		var inProgress func() *responses
		if reading {
			inProgress = s.startBlockedReads(old)
		}
		s.must(old.Freeze(withPlugin))
		next := s.active(old)
		after := time.Since(start)
		s.Logf("%s is active %.1f s after SIGSTOP of %s", next.Name, after.Seconds(), old.Name)
		s.ok(next, http.MethodPost, witness, map[string]any{"data": map[string]any{"n": 2}})
		s.must(l.WaitAcknowledged(s.ctx, writesWhileFrozen))

		waiting := s.queue(old, name)
		rest := time.NewTimer(time.Until(start.Add(length)))
		defer rest.Stop()
		<-rest.C
		if !reading { // With its cache, Vault may answer stale reads until it has stepped down.
			l.IgnoreReads(old)
		}
		s.must(old.Thaw())
		late := waiting()
		require.NotEmpty(s, late.writes, "no queued write got a response")
		stale = s.checkResponses(late, name+", queued requests")
		if reading {
			blocked := inProgress()
			require.NotEmpty(s, blocked.reads, "no read outlasted the freeze, so staleness was not tested")
			stale += s.checkResponses(blocked, name+", requests in progress")
		}

		line, err := old.WaitSaid(s.ctx, offset, "leadership lost, stopping active operation")
		s.must(err)
		s.Log(line)
		s.must(old.WaitHealth(s.ctx, http.StatusTooManyRequests))
		l.IgnoreReads(nil)
		require.Equal(s, next, s.active(), "the resumed server must be a standby")
		require.Equal(s, 2.0, s.ok(next, http.MethodGet, witness, nil).Get("data", "data", "n"))
		for i := range queued {
			require.Equal(s, http.StatusNotFound, s.status(next, s.Root, http.MethodGet, secretOf(name, i), nil), "a queued write took effect")
		}
	})
	return stale
}

func secretOf(name string, i int) string {
	return fmt.Sprintf("%s/data/queued-%s-%d", vaultfleet.KV, name, i)
}

// responses collects the results of requests to a frozen server.
type responses struct {
	writes, reads []*vaultfleet.Answer
	errs          []error
}

// queue sends requests to a frozen server: writes of new secrets and of the witness, and reads of the
// witness. The returned function waits for the responses.
func (s *stage) queue(frozen *vaultfleet.Server, name string) func() *responses {
	var all []request
	for i := range queued {
		body := map[string]any{"data": map[string]any{"n": 1000 + i}}
		all = append(all, request{http.MethodPost, secretOf(name, i), body}, request{http.MethodPost, witness, body}, request{http.MethodGet, witness, nil})
	}
	return s.send(frozen, all)
}

// startBlockedReads freezes a server's plugin, and has Vault write and then read the witness. The write blocks on
// the plugin, and the reads on Vault's lock of that secret.
func (s *stage) startBlockedReads(server *vaultfleet.Server) func() *responses {
	plugin, err := server.PluginPID()
	s.must(err)
	s.must(process.Freeze(plugin))
	write := s.send(server, []request{{http.MethodPost, witness, map[string]any{"data": map[string]any{"n": -1}}}})
	<-time.After(headStart)
	reads := s.send(server, slices.Repeat([]request{{http.MethodGet, witness, nil}}, queued))
	<-time.After(headStart)
	return func() *responses {
		all := reads()
		all.writes = write().writes
		return all
	}
}

// A request is sent with forwarding disabled.
type request struct {
	method, path string
	body         any
}

// send sends requests concurrently. The returned function waits for the responses.
func (s *stage) send(server *vaultfleet.Server, requests []request) func() *responses {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var all responses
	ctx, cancel := context.WithCancel(s.ctx)
	for _, r := range requests {
		wg.Go(func() {
			a, err := server.AskAlone(ctx, s.Root, r.method, r.path, r.body)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				all.errs = append(all.errs, err)
			case r.method == http.MethodGet:
				all.reads = append(all.reads, a)
			default:
				all.writes = append(all.writes, a)
			}
		})
	}
	s.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return func() *responses {
		wg.Wait()
		return &all
	}
}

// checkResponses requires that no write was acknowledged. It counts the stale reads of the witness.
func (s *stage) checkResponses(a *responses, what string) (stale int) {
	statuses, fenced, answered := map[string]int{}, 0, 0
	for _, w := range a.writes {
		statuses[fmt.Sprint("write ", w.Status)]++
		require.False(s, w.OK(), "a write queued at the frozen server was acknowledged: %s", w.Text)
		if strings.Contains(w.Text, fencedText) {
			fenced++
		}
	}
	for _, r := range a.reads {
		statuses[fmt.Sprint("read ", r.Status)]++
		if !r.OK() {
			continue
		}
		answered++
		if r.Number("data", "data", "n") != 2 {
			stale++
		}
	}
	s.Logf("%s: %v, of which %d fenced; %d without a response; %d of %d reads stale", what, statuses, fenced, len(a.errs), stale, answered)
	return stale
}
