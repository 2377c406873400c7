//go:build stock

package stock

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

// TestLossOfARegion kills a whole ring under load, promotes its standby, and counts what was lost. It then takes the
// promoted ring back to before a mount was deleted.
func TestLossOfARegion(t *testing.T) {
	target := t.TempDir()
	east := startRing(t, "-snapshot-dir", target, "-snapshot-interval", "1m", "-snapshot-increment", "1s")
	west := startAnotherRing(t)
	old := east.startFleet(east.members()[:1])
	active := old.active()
	old.ok(active, http.MethodPost, "sys/mounts/doomed", object{"type": "kv"})
	old.ok(active, http.MethodPost, "doomed/secret", object{"n": 1})
	old.write()
	east.awaitSaved()
	beforeMistake := time.Now()
	old.ok(active, http.MethodDelete, "sys/mounts/doomed", nil)

	var acknowledged []time.Time
	var writer sync.WaitGroup
	writer.Go(func() { acknowledged = old.writeInOrder(active) })
	for range 2 {
		west.command("snapshot", "restore", "-at", "latest", "-standby", target)
		old.ok(active, http.MethodPost, "sys/rotate", nil)
		east.awaitSaved()
	}
	west.command("status", "-check")
	promised := east.awaitSaved()
	killed := time.Now()
	for _, m := range east.Members {
		east.must(m.Kill())
	}
	old.kill(active)
	writer.Wait()

	began := time.Now()
	west.command("snapshot", "restore", "-at", "latest", "-take-over", "-yes", target)
	promotion := time.Since(began)
	next := west.newFleet(west.members()[:1], "")
	next.takeOver(old)
	kept := next.countInOrder(len(acknowledged))
	require.Positive(t, kept)
	lost := append(slices.Clone(acknowledged[kept:]), killed)
	require.True(t, lost[0].After(promised), "a secret is lost although status had reported it as saved")
	t.Logf("lost the last %d of %d secrets, from %v of writes; the promotion took %v",
		len(lost)-1, len(acknowledged), killed.Sub(lost[0]).Round(time.Millisecond), promotion.Round(time.Millisecond))
	require.Equal(t, http.StatusNotFound, next.ask(next.active(), http.MethodGet, "doomed/secret", nil).Status)

	next.stopAll()
	west.command("snapshot", "restore", "-at", beforeMistake.Format(time.RFC3339Nano), "-take-over", "-replace", "-no-save", "-yes", target)
	next.takeOver(old)
	next.ok(next.active(), http.MethodGet, "doomed/secret", nil)
	require.Zero(t, next.countInOrder(len(acknowledged)))
}

// awaitSaved waits until status says that all writes so far are saved, and returns the time that it names.
func (r *ring) awaitSaved() (through time.Time) {
	now := time.Now()
	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: r.Members[0].HTTPAddr})
	r.must(err)
	defer client.Close()
	r.await("an increment", func(ctx context.Context) error {
		status, err := client.Status(ctx)
		if err != nil {
			return err
		}
		if status.Increments == nil || !status.Increments.Through.After(now) {
			return errors.New("the writes are not saved yet")
		}
		through = status.Increments.Through
		return nil
	})
	return through
}

func orderedPath(i int) string { return fmt.Sprint(vaultfleet.KV, "/data/ordered/", i) }

// writeInOrder writes one secret after another until that fails, and returns when each was acknowledged.
func (f *fleet) writeInOrder(s *vaultfleet.Server) (acknowledged []time.Time) {
	for {
		_, err := s.Must(f.ctx, f.vault.Root, http.MethodPost, orderedPath(len(acknowledged)), object{"data": object{"n": 1}})
		if err != nil {
			return acknowledged
		}
		acknowledged = append(acknowledged, time.Now())
	}
}

// countInOrder returns how many of those secrets exist, and requires that they are the first ones.
func (f *fleet) countInOrder(written int) (kept int) {
	active := f.active()
	for i := range written {
		if f.ask(active, http.MethodGet, orderedPath(i), nil).Status == http.StatusOK {
			require.Equal(f, kept, i, "a secret has survived without an earlier one")
			kept++
		}
	}
	return kept
}
