package hosting

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// unrenewable is a store whose sessions cannot be renewed.
type unrenewable struct{ *memory.Store }

func (unrenewable) RenewSession(context.Context, string) (*backend.Session, error) {
	return nil, &backend.Error{Code: backend.NoQuorum, Answered: 1, Owners: 3}
}

// The host's log says why a lock was lost, even though the host unlocks it right afterwards. It says nothing
// about a lock that the host gives up.
func TestLostLockIsLogged(t *testing.T) {
	for name, test := range map[string]struct {
		end  func(s *Store, k *locking.Keeper, l *Lock) error
		says string
	}{
		"no quorum": {func(*Store, *locking.Keeper, *Lock) error { return nil },
			"no renewal was acknowledged for 10s; the last attempt failed with: no quorum (1 of 3 owners answered)"},
		"deleted": {func(s *Store, _ *locking.Keeper, _ *Lock) error {
			return s.Delete(context.Background(), "core/lock", true)
		},
			"its key was deleted"},
		"the plugin dies": {func(s *Store, k *locking.Keeper, _ *Lock) error {
			s.stanza.mode = ModePlugin
			s.supervisor = supervisor.New(struct {
				backend.Backend
				mortal
			}{s.supervisor.Latest(), newMortal()}, supervisor.Config{Start: neverStarts})
			k.Close()
			return nil
		}, "the storage plugin has exited"},
		"unlocked": {end: func(_ *Store, _ *locking.Keeper, l *Lock) error { return l.Unlock() }},
		"closed": {end: func(s *Store, k *locking.Keeper, _ *Lock) error {
			defer k.Close()
			return s.Close()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log bytes.Buffer
				b := unrenewable{newMemory()}
				k := locking.New(b, nil)
				s, err := New(keeperBackend{closeless{b}, b, b, b, k}, map[string]string{"session_ttl": "10s"}, hclog.New(&hclog.LoggerOptions{Output: &log}))
				require.NoError(t, err)
				l := s.NewLock("core/lock", "me")
				lost, err := l.Lock(nil)
				require.NoError(t, err)
				require.NoError(t, test.end(s, k, l))
				<-lost
				require.NoError(t, l.Unlock())
				synctest.Wait()
				require.NoError(t, s.Close())
				k.Close()
				require.NoError(t, b.Close())
				if test.says == "" {
					require.Empty(t, log.String())
					return
				}
				require.Equal(t, 1, strings.Count(log.String(), "[ERROR] this server has lost its lock: key=core/lock"), log.String())
				require.Contains(t, log.String(), test.says)
			})
		})
	}
}
