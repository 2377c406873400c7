package command

import (
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWatchdogStarvesOnlyWhileTheNodeHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		sent := map[string]int{}
		w := startWatchdog(4*time.Second, func(message string) {
			mu.Lock()
			defer mu.Unlock()
			sent[message]++
		})
		defer w.stop()
		expect := func(want map[string]int) {
			t.Helper()
			<-time.After(time.Minute)
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			require.Equal(t, want, sent)
			clear(sent)
		}
		expect(map[string]int{"WATCHDOG=1\nEXTEND_TIMEOUT_USEC=4000000": 61})
		w.watch(func() {})
		expect(map[string]int{"WATCHDOG=1": 60})
		resume := make(chan struct{})
		defer close(resume)
		w.watch(func() { <-resume })
		expect(map[string]int{})
	})
}

func TestAgentWithoutQuorumFeedsTheWatchdog(t *testing.T) {
	dir, err := os.MkdirTemp("", "sd") // the path of a socket must be short
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	systemd, err := net.ListenPacket("unixgram", filepath.Join(dir, "notify"))
	require.NoError(t, err)
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", filepath.Join(dir, "notify"))
	t.Setenv("WATCHDOG_USEC", "400000")
	require.NoError(t, systemd.SetDeadline(time.Now().Add(time.Minute)))
	agent, _, _ := runAgent(t, "-memory", "-expect", "3")
	for ready, fed := false, 0; fed < 3; {
		message := make([]byte, 100)
		n, _, err := systemd.ReadFrom(message)
		require.NoError(t, err)
		ready = ready || string(message[:n]) == "READY=1"
		if ready && string(message[:n]) == "WATCHDOG=1" {
			fed++
		}
	}
	require.NoError(t, systemd.Close())
	require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
	require.NoError(t, agent.Wait())
}
