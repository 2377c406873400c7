package pgsocket

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// A fate is what remains of a write that has replaced the value "old" with "new", and of its server's term.
type fate struct{ value, state string }

var (
	kept     = fate{"new", ringadmin.HostActive}
	reverted = fate{"old", ringadmin.HostActive}
	deposed  = fate{"new", ringadmin.HostConnected}
)

// The scripts follow the table in answer.go.
func TestFateOfAnAnswer(t *testing.T) {
	type steps = []func(*driver)
	put := func(d *driver) { d.put("key", "new") }
	read, cancel, leave := (*driver).read, (*driver).cancel, (*driver).sayGoodbye
	closeSocket, stall, beNoticed := (*driver).close, (*driver).stall, (*driver).beNoticed
	readBriefly := func(d *driver) { d.keepReading(500 * time.Millisecond) }
	drain := func(d *driver) { d.keepReading(2 * time.Second) }
	pauseBriefly := func(d *driver) { sleep(d.agent.t.Context(), 9*time.Second) }
	pause := func(d *driver) { sleep(d.agent.t.Context(), 14500*time.Millisecond) } // pgx drains for the rest of 15 s.
	for name, script := range map[string]struct {
		steps      steps
		pgx, other fate
	}{
		"read":                        {steps{put, read}, kept, kept},
		"read before a goodbye":       {steps{put, read, leave, closeSocket}, kept, kept},
		"read before a cancel":        {steps{put, read, cancel}, kept, deposed},
		"overtaken by a cancel":       {steps{cancel, put, read}, reverted, reverted},
		"unread at the goodbye":       {steps{put, leave}, reverted, deposed},
		"unread at the close":         {steps{put, closeSocket}, reverted, deposed},
		"never read":                  {steps{put, stall}, deposed, deposed},
		"drained":                     {steps{put, cancel, leave, read, beNoticed, read}, reverted, deposed},
		"drained after a lost cancel": {steps{put, leave, drain}, deposed, deposed},
		"drained until pgx gives up":  {steps{put, pause, leave, readBriefly, closeSocket}, deposed, deposed},
		"drained as pgx gives up":     {steps{put, pause, leave, read, closeSocket}, deposed, deposed},
		"read after a short pause":    {steps{put, pauseBriefly, read, leave, closeSocket}, kept, kept},
		"read before a slow goodbye":  {steps{put, read, leave, readBriefly, closeSocket}, kept, kept},
		"closed with a read pending":  {steps{put, read, leave, beNoticed, read, beNoticed, closeSocket}, kept, kept},
		"stalled after a goodbye":     {steps{put, leave, read, beNoticed, stall}, deposed, deposed},
		"read before a slow close":    {steps{put, read, leave, beNoticed, closeSocket}, kept, kept},
		"read after a cancel":         {steps{put, cancel, read}, deposed, deposed},
		"read and then left":          {steps{put, cancel, read, leave, beNoticed, closeSocket}, deposed, deposed},
		"read and then left for good": {steps{put, cancel, read, leave, closeSocket}, deposed, deposed},
		"read between two cancels":    {steps{put, cancel, read, cancel, leave, beNoticed, read}, deposed, deposed},
	} {
		for statement, want := range map[string]fate{pgxStatement: script.pgx, otherStatement: script.other} {
			t.Run(name+"/"+statement, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ring := newRing(t)
					s := startActive(t, ring, hostsql.Vault)
					require.NoError(t, s.Put(t.Context(), "key", []byte("old")))
					d := startDriver(s.agent, statement)
					for _, step := range script.steps {
						step(d)
					}
					d.beNoticed()
					sleep(t.Context(), 100*time.Millisecond) // The agent may be between two notices.
					d.beNoticed()
					require.Equal(t, want, fate{stored(t, ring, "key"), s.agent.state()})
				})
			})
		}
	}
}

// The host may send its next request on another connection before the agent has noticed that it has the answer.
func TestRequestsWaitForAnsweredWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		s := startActive(t, ring, hostsql.Vault)
		d := startDriver(s.agent, pgxStatement)
		d.put("key", "new")
		_, found, err := s.Get(t.Context(), "key")
		require.NoError(t, err)
		require.False(t, found, "the write may yet be reverted")

		d.read()
		got, wrote := make(chan []byte, 1), make(chan error, 1)
		go func() {
			value, _, _ := s.Get(t.Context(), "key") // An error leaves no value.
			got <- value
		}()
		go func() { wrote <- s.Put(t.Context(), "next", nil) }()
		synctest.Wait()
		next := stored(t, ring, "next")
		d.beNoticed()
		require.Equal(t, "new", string(<-got))
		require.NoError(t, <-wrote)
		require.Equal(t, "missing", next)
	})
}

// The notice that asks whether a driver drains must not make its answer look unread.
func TestReadsWaitForADriverThatLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.Vault)
		d := startDriver(s.agent, pgxStatement)
		d.put("key", "new")
		d.read()
		d.sayGoodbye()
		d.beNoticed()
		got := make(chan []byte, 1)
		go func() {
			value, _, _ := s.Get(t.Context(), "key") // An error leaves no value.
			got <- value
		}()
		synctest.Wait()
		d.close()
		d.beNoticed()
		require.Equal(t, "new", string(<-got))
	})
}
