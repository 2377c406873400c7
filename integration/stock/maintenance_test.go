//go:build stock

package stock

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var oldServer = flag.String("old-server", "", "absolute path of a server with pgx 4 (default: -server)")

// A server that has been busy has had many connections. None that died with its agent may fail its next takeover.
func TestAgentRestartLeavesNoDeadConnections(t *testing.T) {
	r := startRing(t)
	r.server = cmp.Or(*oldServer, serverBinary)
	f := r.startFleet(r.members()[:1])
	s := f.active()
	_, err := measure.Load{Clients: 32, Count: 300}.Run(f.ctx, func(ctx context.Context, _, _ int) error {
		_, err := s.Must(ctx, f.vault.Root, http.MethodPost, "auth/token/create", object{"ttl": "1h"})
		return err
	})
	f.must(err)
	for range 2 {
		offset := s.LogSize()
		f.must(r.Members[0].Stop())
		f.must(r.Members[0].Restart(f.ctx))
		_, err := s.WaitSaid(f.ctx, offset, "lease restore complete")
		f.must(err)
		f.active()
	}
}

// A revert ends the term too, so that the server's cache does not hide what it has brought back.
func TestRevertUnderAnActiveServer(t *testing.T) {
	r := startRing(t)
	f := r.startFleet(r.members()[:2])
	file, secret := filepath.Join(r.dir, "ring.snap"), vaultfleet.KV+"/data/first"
	r.command("snapshot", "save", file)
	f.ok(f.active(), http.MethodPost, secret, object{"data": object{"n": 1}})

	r.command("snapshot", "revert", "-prefix", "logical/", "-delete", "-apply", "-yes", file)
	f.await("the next term", func(context.Context) error {
		if n := f.terms(); n < 2 {
			return fmt.Errorf("%d terms", n)
		}
		return nil
	})
	require.EqualValues(t, 0, f.ok(f.active(), http.MethodGet, secret, nil).Get("data", "data", "n"))
}

// A restore ends the term, so that no server goes on with the cache and the tables of the replaced keys.
func TestRestoreUnderUnsealedServers(t *testing.T) {
	r := startRing(t)
	f := r.startFleet(r.members()[:2])
	file, secret := filepath.Join(r.dir, "ring.snap"), vaultfleet.KV+"/data/first"
	r.command("snapshot", "save", file)
	old := f.active()
	f.ok(old, http.MethodPost, "sys/rotate", nil)
	f.ok(old, http.MethodPost, secret, object{"data": object{"n": 1}})
	f.ok(old, http.MethodPost, "identity/group", object{"name": "later"})

	r.command("snapshot", "restore", "-replace", "-yes", file)
	f.await("the next term", func(context.Context) error {
		if n := f.terms(); n < 2 {
			return fmt.Errorf("%d terms", n)
		}
		if len(old.Said(0, "leadership lost")) == 0 {
			return errors.New("the first server has not stepped down")
		}
		return nil
	})
	// OpenBao 2.7 steps down once more if it takes over while it is still connected to its predecessor.
	firstAnswer := func(path string) (a *vaultfleet.Answer) {
		f.await("an answer", func(context.Context) error {
			a = f.ask(f.active(), http.MethodGet, path, nil)
			if a.Status >= http.StatusInternalServerError || a.Status == http.StatusTemporaryRedirect {
				return fmt.Errorf("status %d", a.Status)
			}
			return nil
		})
		return a
	}
	require.EqualValues(t, 0, firstAnswer(secret).Get("data", "data", "n"))
	require.Equal(t, http.StatusNotFound, firstAnswer("identity/group/name/later").Status)

	f.write()
	f.stopAll()
	f.restart(f.vault.Servers...) // They now have only the keys of the restored keyring.
	f.verify()
}
