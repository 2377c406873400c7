package pgsocket

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

const identityBucket = mount + "packer/buckets/7"

var uiKeys = []string{"sys/uiconfig_plaintext", "sys/uiconfig"}

// withStandby runs a test in virtual time with two servers of OpenBao.
func withStandby(t *testing.T, test func(t *testing.T, ring *scriptedRing, active, standby *server)) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		active := startActive(t, ring, hostsql.OpenBao)
		standby := startStandby(t, ring.Store, hostsql.OpenBao)
		require.True(t, standby.findsActive())
		test(t, ring, active, standby)
	})
}

// startBystander starts a server that does not ask for the lock, as after a step-down.
func startBystander(t *testing.T, ring Node) *server {
	a := startAgent(t, ring)
	return &server{Host: a.startHost(hostsql.OpenBao), agent: a}
}

func TestStandbyReadsNoWriteThatIsReverted(t *testing.T) {
	withStandby(t, func(t *testing.T, ring *scriptedRing, active, standby *server) {
		require.NoError(t, active.Put(t.Context(), "folder/old", []byte("kept")))
		ring.put, ring.txn = after(t, 2*time.Second), after(t, 5*time.Second)
		active.abandon("folder/old", "abandoned")
		active.abandon("folder/new", "abandoned")
		sleep(t.Context(), 2*time.Second)
		require.Equal(t, "abandoned", stored(t, ring, "folder/old"))
		require.Equal(t, "abandoned", stored(t, ring, "folder/new"))

		require.Equal(t, "kept", standby.read("folder/old"))
		names, err := standby.List(t.Context(), "folder/")
		require.NoError(t, err)
		require.Equal(t, []string{"old"}, names)
		for _, readOnly := range []bool{true, false} {
			tx, err := standby.Begin(t.Context(), readOnly)
			require.NoError(t, err)
			_, found, err := tx.Get(t.Context(), "folder/new")
			require.NoError(t, err)
			require.False(t, found)
			require.NoError(t, tx.Rollback())
		}
		sleep(t.Context(), 5*time.Second)
		require.Equal(t, "kept", stored(t, ring, "folder/old"))
	})
}

func TestStandbyReadsEveryAnsweredWrite(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		d := startDriver(active.agent, pgxStatement)
		d.put("key", "new")
		require.Equal(t, "missing", standby.read("key"))
		d.read()
		got := make(chan string, 1)
		go func() { got <- standby.read("key") }()
		synctest.Wait()
		d.beNoticed()
		require.Equal(t, "new", <-got)
	})
}

func TestStandbyNoticesTheFirstActiveServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		bystander := startBystander(t, ring.Store)
		require.Equal(t, "missing", bystander.read("key"))

		ring.put, ring.txn = after(t, 2*time.Second), after(t, 5*time.Second)
		startActive(t, ring, hostsql.OpenBao).abandon("key", "abandoned")
		sleep(t.Context(), 2*time.Second)
		require.Equal(t, "abandoned", stored(t, ring, "key"))
		require.Equal(t, "missing", bystander.read("key"))
		sleep(t.Context(), 5*time.Second)
	})
}

func TestReversalEndsWithTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		ring.put, ring.txn = after(t, 2*time.Second), after(t, 5*time.Second)
		startActive(t, ring, hostsql.OpenBao).abandon("key", "abandoned")
		sleep(t.Context(), 2*time.Second)
		evict(t, ring)

		read := startBystander(t, ring.Store).read("key")
		sleep(t.Context(), 5*time.Second)
		require.Equal(t, stored(t, ring, "key"), read)
	})
}

// The former agent goes on answering, as it would if its machine had been paused together with its clocks.
func TestStandbyFollowsTheActiveServerThatItIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		former, bystander := startActive(t, ring, hostsql.OpenBao), startBystander(t, ring)
		require.True(t, bystander.findsActive())
		require.Equal(t, "missing", bystander.read("key"))
		former.agent.relay.AnswerStandbys(func(context.Context, *extension.StandbyRead) *extension.StandbyReply {
			return &extension.StandbyReply{}
		})
		evict(t, ring)
		require.False(t, bystander.findsActive())
		require.NoError(t, startActive(t, ring, hostsql.OpenBao).Put(t.Context(), "key", []byte("new")))
		require.True(t, bystander.findsActive())
		require.Equal(t, "new", bystander.read("key"))
	})
}

func TestStandbysTransactionReadsASnapshot(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		const names = 2*maxRelayedNames + 1
		writes, err := active.Begin(t.Context(), false)
		require.NoError(t, err)
		var want []string
		for i := range names {
			want = append(want, fmt.Sprintf("%05d", i))
			require.NoError(t, writes.Put(t.Context(), "folder/"+want[i], []byte("old")))
		}
		require.NoError(t, writes.Commit(t.Context()))

		tx, err := standby.Begin(t.Context(), true)
		require.NoError(t, err)
		_, _, err = tx.Get(t.Context(), "folder/00000")
		require.NoError(t, err)
		require.NoError(t, active.Delete(t.Context(), "folder/00001"))
		got, err := tx.List(t.Context(), "folder/")
		require.NoError(t, err)
		require.Equal(t, want, got)
		got, err = tx.ListPage(t.Context(), "folder/", "00000", maxRelayedNames+1)
		require.NoError(t, err)
		require.Equal(t, want[1:maxRelayedNames+2], got)
		require.NoError(t, tx.Rollback())

		require.Equal(t, "missing", standby.read("folder/00001"))
		require.Empty(t, active.agent.host.snapshots.byID, "that read has told the other agent of the end")
	})
}

func TestIdleSnapshotEnds(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, _, standby *server) {
		tx, err := standby.Begin(t.Context(), true)
		require.NoError(t, err)
		defer tx.Rollback()
		_, _, err = tx.Get(t.Context(), "first")
		require.NoError(t, err)
		sleep(t.Context(), snapshotIdleTime+time.Second)
		_, _, err = tx.Get(t.Context(), "second")
		require.ErrorContains(t, err, hosting.PleaseForward)
	})
}

func TestTakeoverEndsTheWaitForASilentAgent(t *testing.T) {
	withStandby(t, func(t *testing.T, ring *scriptedRing, active, standby *server) {
		require.NoError(t, active.Put(t.Context(), "key", []byte("value")))
		active.agent.relay.fallSilent()
		began := time.Now()
		time.AfterFunc(askTimeout/4, func() {
			lock, _ := ring.Get(t.Context(), testPrefix+hostkeys.ActiveLock, backend.GetOptions{})
			_ = ring.DestroySession(t.Context(), lock.Session) // Otherwise the read fails.
		})
		require.Equal(t, "value", standby.read("key"))
		require.Less(t, time.Since(began), askTimeout)
	})
}

func TestStandbyForwardsWhatItCannotRead(t *testing.T) {
	outdated := func(context.Context) error { return extension.ErrAnswersNoStandbys }
	for remedy, disturb := range map[string]func(*relay){
		"Upgrade that agent": func(r *relay) { r.fault.Store(&outdated) },
		"Check the network":  (*relay).fallSilent,
	} {
		withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
			disturb(active.agent.relay)
			for range 5 {
				began := time.Now()
				_, _, err := standby.Get(t.Context(), "key")
				require.ErrorContains(t, err, hosting.PleaseForward)
				require.LessOrEqual(t, time.Since(began), askTimeout)
				require.True(t, standby.findsActive(), "a server that has loaded nothing must go on forwarding")
				require.Equal(t, "missing", standby.read(hostkeys.Keyring))
				sleep(t.Context(), standbyGrace/4)
			}
			require.Len(t, standby.agent.warnings(), 1)
			require.Contains(t, standby.agent.warnings()[0], remedy)
			require.Contains(t, standby.agent.warnings()[0], active.agent.relay.name)

			active.agent.relay.fault.Store(nil)
			require.Equal(t, "missing", standby.read("key"))
			require.Empty(t, standby.agent.warnings())
		})
	}
}

// A server exits if it cannot read the headers of its UI when it starts.
func TestServerStartsWithoutTheActiveServersAgent(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		active := startActive(t, ring, product)
		active.agent.relay.fault.Store(new(func(context.Context) error { return extension.ErrAnswersNoStandbys }))
		a := startAgent(t, ring)
		starting := &server{Host: a.startHost(product), agent: a}
		for _, key := range uiKeys {
			require.NoError(t, active.Put(t.Context(), key, []byte("headers")))
			require.Equal(t, "headers", starting.read(key))
		}
	})
}

func TestStandbyReloadsAfterAMissedIdentity(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		require.Equal(t, "missing", standby.read(identityBucket))
		active.agent.relay.fallSilent()
		giveUp := func(key string) {
			ctx, cancel := context.WithTimeout(t.Context(), askTimeout/2)
			defer cancel()
			_, _, err := standby.Get(ctx, key)
			require.Error(t, err)
			synctest.Wait()
		}
		giveUp("secret")
		require.True(t, standby.findsActive(), "a client that hangs up causes no reload")
		giveUp(identityBucket)
		active.agent.relay.fault.Store(nil)
		require.Equal(t, "missing", standby.read("sys/expire/id/lease"))
		require.False(t, standby.findsActive())
		require.True(t, standby.findsActive())
		require.Equal(t, ringadmin.HostActive, active.agent.state())
	})
}

// OpenBao's deadline for a bucket mostly ends between two reads.
func TestStandbyReloadsAfterItGaveUpBetweenIdentities(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, _, standby *server) {
		require.Equal(t, "missing", standby.read(identityBucket))
		giveUpAfter := func(key string) {
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			tx, err := standby.Begin(ctx, false)
			require.NoError(t, err)
			_, _, err = tx.Get(t.Context(), key)
			require.NoError(t, err)
			giveUp()
			sleep(t.Context(), time.Second)
			_ = tx.Rollback() // It has ended.
		}
		giveUpAfter("secret")
		require.True(t, standby.findsActive(), "a client that hangs up causes no reload")
		giveUpAfter(mount + "packer/local-aliases/buckets/7")
		require.False(t, standby.findsActive())
	})
}

// A login needs no token, and its role becomes part of a key.
func TestClientsCannotMakeAStandbyReload(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, _, standby *server) {
		require.Equal(t, "missing", standby.read(identityBucket))
		_, _, err := standby.Get(t.Context(), "auth/"+mountID+"/role/web\n")
		require.ErrorContains(t, err, "control characters")
		require.True(t, standby.findsActive())
	})
}

// A mount of kv version 1 stores each secret under its own name.
func TestSecretsInAFolderNamedPackerCauseNoReload(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		require.Equal(t, "missing", standby.read(identityBucket))
		_, err := standby.List(t.Context(), mount+"packer/")
		require.NoError(t, err)
		require.True(t, standby.findsActive())
		require.NoError(t, active.Put(t.Context(), mount+"packer/aws", []byte("secret")))
		sleep(t.Context(), time.Minute)
		require.True(t, standby.findsActive())
	})
}

// A load reads 64 buckets at once, and has no deadline. The next load would be as slow.
func TestSlowLoadCausesNoReload(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		answer := *active.agent.relay.answer.Load()
		active.agent.relay.AnswerStandbys(func(ctx context.Context, read *extension.StandbyRead) *extension.StandbyReply {
			sleep(ctx, 3*askTimeout/4)
			return answer(ctx, read)
		})
		_, err := standby.List(t.Context(), mount+"packer/buckets/")
		require.NoError(t, err)
		require.Equal(t, "missing", standby.read(identityBucket))
		require.True(t, standby.findsActive())

		require.Equal(t, "missing", standby.read(identityBucket))
		require.False(t, standby.findsActive(), "that read has followed a change")
	})
}

// It would reconnect to that server, and not ask for the lock until that has timed out.
func TestStandbyDoesNotReloadWhileTheActiveServerMayBeDead(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		require.Equal(t, "missing", standby.read(identityBucket))
		active.agent.relay.fallSilent()
		_, _, err := standby.Get(t.Context(), "secret")
		require.Error(t, err)
		sleep(t.Context(), backend.MinTTL)
		require.True(t, standby.findsActive())
		sleep(t.Context(), 3*time.Second)
		require.False(t, standby.findsActive(), "the holder has outlived its TTL")
	})
}

func TestStandbyReloadsAlthoughItsReadsKeepFailing(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		require.Equal(t, "missing", standby.read(identityBucket))
		for began := time.Now(); standby.findsActive(); {
			require.Less(t, time.Since(began), 2*backend.MinTTL, "the standby keeps what it could not read")
			active.agent.relay.fault.Store(nil)
			require.Equal(t, "missing", standby.read("secret"))
			active.agent.relay.fallSilent()
			_, _, err := standby.Get(t.Context(), identityBucket)
			require.Error(t, err)
		}
	})
}

// Logins can change the bucket of a group all the time.
func TestStandbyReloadsAlthoughAnUnreadBucketKeepsChanging(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		_, err := standby.List(t.Context(), mount+"packer/buckets/")
		require.NoError(t, err)
		change := func() {
			require.NoError(t, active.Put(t.Context(), identityBucket, []byte(time.Now().String())))
			sleep(t.Context(), 700*time.Millisecond)
		}
		for range 30 {
			change()
			standby.read(identityBucket)
			require.True(t, standby.findsActive(), "it has read each change")
		}
		for began := time.Now(); standby.findsActive(); change() {
			require.Less(t, time.Since(began), 15*time.Second, "the standby keeps the old rights")
		}
	})
}

func TestStandbyReloadsAfterAChangeThatItHasNotRead(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		change := func(key, value string) { require.NoError(t, active.Put(t.Context(), key, []byte(value))) }
		_, err := standby.List(t.Context(), mount+"packer/buckets/")
		require.NoError(t, err)
		change(identityBucket, "during the load")
		sleep(t.Context(), time.Minute)
		require.True(t, standby.findsActive())
		require.Equal(t, "during the load", standby.read(identityBucket))

		change(hostkeys.Namespaces+mountID+"/"+identityBucket, "in a sealed namespace")
		change(identityBucket, "enabled")
		sleep(t.Context(), time.Second)
		require.Equal(t, "enabled", standby.read(identityBucket))
		sleep(t.Context(), time.Minute)
		require.True(t, standby.findsActive())

		change(identityBucket, "disabled")
		sleep(t.Context(), 6*time.Second)
		require.False(t, standby.findsActive())
	})
}

func TestStandbyReloadsAfterARotationOfTheKeyring(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		const upgrade = "core/upgrade/1"
		require.Equal(t, "missing", standby.read(identityBucket))
		require.Equal(t, "missing", standby.read(upgrade))
		require.True(t, standby.findsActive())
		require.NoError(t, active.Put(t.Context(), upgrade, []byte("key")))
		require.Equal(t, "key", standby.read(upgrade))
		require.False(t, standby.findsActive())
		require.True(t, standby.findsActive())
	})
}

func TestStandbyLoadsEntitiesWithoutARoundTripEach(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		const aliases = mount + "packer/local-aliases/buckets/7"
		require.Equal(t, "missing", standby.read(identityBucket))
		asked := active.agent.relay.asked.Load()
		for range 100 {
			require.Equal(t, "missing", standby.read(aliases))
		}
		require.Equal(t, asked, active.agent.relay.asked.Load())
		sleep(t.Context(), time.Minute)
		require.True(t, standby.findsActive())

		require.NoError(t, active.Put(t.Context(), aliases, []byte("alias")))
		sleep(t.Context(), 2*time.Second) // The mirror and its check each pause for a second.
		synctest.Wait()
		require.False(t, standby.findsActive(), "the standby may have been told that the alias is missing")
		require.Equal(t, "missing", standby.read(identityBucket))
		require.Equal(t, "alias", standby.read(aliases))
		sleep(t.Context(), time.Minute)
		require.True(t, standby.findsActive())
	})
}

// A cutRing answers no Get while it is cut off.
type cutRing struct {
	*memory.Store
	isCut atomic.Bool
}

func (r *cutRing) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if r.isCut.Load() {
		<-ctx.Done()
		return nil, backend.Errorf(backend.NoQuorum, key, "cut off")
	}
	return r.Store.Get(ctx, key, opts)
}

// It would go on honoring the tokens in its cache.
func TestStandbyThatIsCutOffStopsServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := &cutRing{Store: newRing(t)}
		startActive(t, ring.Store, hostsql.OpenBao)
		standby := startBystander(t, ring)
		require.Equal(t, "missing", standby.read(identityBucket))
		require.True(t, standby.findsActive())

		ring.isCut.Store(true)
		began := time.Now()
		ask := func() error {
			_, _, err := standby.NewLock(hostkeys.ActiveLock, "read").Value(t.Context())
			return err
		}
		for ask() != nil {
			require.Less(t, time.Since(began), 30*time.Second)
		}
		require.ErrorContains(t, ask(), "cut off", "a standby that kept finding no active server would serve reads without one")
	})
}

func TestStandbyReloadsAfterItsAgentsRestart(t *testing.T) {
	for product, reloads := range map[string]bool{hostsql.OpenBao: true, hostsql.Vault: false} {
		synctest.Test(t, func(t *testing.T) {
			ring := newRing(t)
			startActive(t, ring, product)
			a := startAgent(t, ring)
			standby := &server{Host: a.startHost(product), agent: a}
			require.True(t, standby.findsActive())
			a.restart(standby.Host)
			require.Equal(t, !reloads, standby.findsActive())
			require.True(t, standby.findsActive())
		})
	}
}

func TestStandbyThatServesNoReadsEndangersTenants(t *testing.T) {
	withStandby(t, func(t *testing.T, _ *scriptedRing, active, standby *server) {
		const namespace = hostkeys.Namespaces + mountID + "/"
		require.NoError(t, active.Put(t.Context(), namespace+"core/mounts/id", nil))
		sleep(t.Context(), 2*standbyGrace)
		require.Empty(t, standby.agent.warnings())

		require.NoError(t, active.Put(t.Context(), namespace+hostkeys.Keyring, nil))
		standby.position() // Any standby asks for that, if a client names an index.
		require.Equal(t, "missing", standby.read(hostkeys.Keyring))
		require.Equal(t, "missing", standby.read(uiKeys[0]))
		sleep(t.Context(), standbyGrace)
		require.Equal(t, []string{sealsNamespaces.Message}, standby.agent.warnings())
		require.Empty(t, active.agent.warnings())

		require.Equal(t, "missing", standby.read("sys/policy/default"))
		require.Empty(t, standby.agent.warnings())
	})
}

func TestLogPositionsRiseAcrossTerms(t *testing.T) {
	withStandby(t, func(t *testing.T, ring *scriptedRing, active, standby *server) {
		first, second := active.position(), active.position()
		require.Greater(t, first, uint64(1), "agents of 0.7.0 have issued that one")
		require.Greater(t, second, first)
		sleep(t.Context(), time.Hour)
		require.Greater(t, standby.position(), active.position())

		last := active.position()
		evict(t, ring)
		<-standby.active
		sleep(t.Context(), time.Millisecond)
		require.InDelta(t, last, standby.position(), float64(time.Minute.Microseconds()))
		require.Greater(t, standby.position(), last)
	})
}
