package locking

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestLostLockSaysWhy(t *testing.T) {
	for name, test := range map[string]struct {
		lose func(f *fixture, l *lock)
		code backend.Code
		says string
	}{
		"renewals fail": {func(f *fixture, _ *lock) {
			f.store.on("RenewSession", fails(backend.NoQuorum))
			f.elapse(backend.DefaultLockTTL)
		}, backend.LockLost, "no renewal was acknowledged for 15s; the last attempt failed with: no quorum: injected"},
		"a renewal hangs after others have failed and succeeded": {func(f *fixture, _ *lock) {
			f.store.on("RenewSession", times(1, fails(backend.NoQuorum)))
			f.elapse(backend.DefaultLockTTL)
			resume := make(chan struct{})
			defer close(resume)
			f.store.on("RenewSession", func(context.Context) (func() error, error) {
				<-resume
				return nil, nil
			})
			f.elapse(backend.DefaultLockTTL)
		}, backend.LockLost, "this process or its node was paused or overloaded"},
		"another process destroys the session": {func(f *fixture, l *lock) {
			require.NoError(f, f.mem.DestroySession(f.ctx, l.Session()))
		}, backend.LockLost, "its key was released, because someone destroyed its session"},
		"only a renewal finds the session gone": {func(f *fixture, _ *lock) {
			f.store.on("RenewSession", fails(backend.SessionInvalid))
			f.elapse(backend.DefaultLockTTL / 2)
		}, backend.LockLost, "its session has ended before its TTL"},
		"this process destroys the session": {func(f *fixture, l *lock) {
			require.NoError(f, f.keeper.DestroySession(f.ctx, l.Session()))
		}, backend.LockLost, "its session was destroyed by this process"},
		"the key is deleted": {func(f *fixture, _ *lock) {
			require.NoError(f, f.mem.Delete(f.ctx, "k", backend.DeleteOptions{}))
		}, backend.LockLost, "its key was deleted"},
		"the key is taken": {func(f *fixture, _ *lock) {
			_, err := f.mem.Txn(f.ctx, []backend.TxnOp{{Verb: backend.VerbDelete, Key: "k"}, {Verb: backend.VerbLock, Key: "k", Session: f.session(backend.SessionOptions{})}})
			require.NoError(f, err)
		}, backend.LockLost, "has acquired it"},
		"Unlock":            {func(f *fixture, l *lock) { require.NoError(f, l.Unlock(f.ctx)) }, backend.LockLost, "unlocked"},
		"the keeper closes": {func(f *fixture, _ *lock) { f.keeper.Close() }, backend.Closed, "the backend was closed"},
		"the store closes":  {func(f *fixture, _ *lock) { require.NoError(f, f.mem.Close()) }, backend.Closed, "the backend was closed"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(f *fixture) {
				l := f.lock(backend.LockOptions{Key: "k"})
				synctest.Wait()
				require.NoError(f, l.Err())
				test.lose(f, l)
				synctest.Wait()
				require.True(f, isLost(l))
				require.Equal(f, test.code, backend.CodeOf(l.Err()))
				require.ErrorContains(f, l.Err(), test.says)
			})
		})
	}
}
