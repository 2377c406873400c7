package integration

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// holderEnv makes the test binary run as a lock holder. Its value is an agent's address and the lock's key.
const holderEnv = "INTEGRATION_HOLDER"

// holderPause is the interval between a holder's writes.
const holderPause = 50 * time.Millisecond

// runHolder acquires a lock, raises its fence, and writes the lock's ledger until standard input is closed,
// even after the lock is lost. It prints each event as a line with a keyword and a detail.
func runHolder(what string) error {
	addr, key, _ := strings.Cut(what, " ")
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // until the parent closes the pipe or exits
		stop()
	}()
	c, err := httpapi.NewClient(httpapi.ClientConfig{Addr: addr})
	if err != nil {
		return err
	}
	defer c.Close()
	var b backend.Backend = c
	l, err := b.(backend.Locker).Lock(ctx, backend.LockOptions{Key: key, Own: backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay}})
	if err != nil {
		return err
	}
	if err := b.(backend.Fencer).Fence(ctx, backend.FenceOf(l)); err != nil {
		return err
	}
	fmt.Println("holds", l.Token())
	lost := l.Lost()
	for n := 1; ctx.Err() == nil; n++ {
		once, cancel := context.WithTimeout(ctx, backend.MinTTL)
		_, err := c.Put(once, ledgerOf(key), fmt.Appendf(nil, "%d.%d", l.Token(), n), backend.PutOptions{Fence: backend.FenceOf(l)})
		cancel()
		if err == nil {
			fmt.Println("wrote", n)
		} else {
			fmt.Println(strings.ReplaceAll(backend.CodeOf(err).String(), " ", "-"), err)
		}
		select {
		case <-lost:
			fmt.Println("lost", n)
			lost = nil
		case <-ctx.Done():
		case <-time.After(holderPause):
		}
	}
	return nil
}

func ledgerOf(lock string) string { return "ledger of " + lock }

// holder is a child process that holds a lock.
type holder struct {
	r     *ring
	pid   int
	lines chan string
}

// startLockHolder starts a process that acquires a lock at a member.
func (r *ring) startLockHolder(lock string, at *cluster.Member) *holder {
	r.t.Helper()
	return r.startHolder(holderEnv + "=" + at.HTTPAddr + " " + lock)
}

// startHolder runs the test binary with an environment variable that selects its role.
func (r *ring) startHolder(variable string) *holder {
	r.t.Helper()
	self, err := os.Executable()
	r.must(err)
	command := exec.Command(self)
	command.Env = []string{variable}
	command.Stderr = os.Stderr
	in, err := command.StdinPipe()
	r.must(err)
	out, err := command.StdoutPipe()
	r.must(err)
	r.must(command.Start())
	h := &holder{r: r, pid: command.Process.Pid, lines: make(chan string, 1<<16)}
	read := make(chan struct{})
	go func() {
		defer close(read)
		defer close(h.lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			h.lines <- s.Text()
		}
	}()
	r.t.Cleanup(func() {
		h.thaw()
		r.must(in.Close())
		<-read
		if err := command.Wait(); command.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			r.must(err) // unless the test killed it
		}
	})
	return h
}

func (h *holder) thaw() {
	h.r.t.Helper()
	h.r.must(syscall.Kill(h.pid, syscall.SIGCONT))
}

// next returns the holder's next line of output.
func (h *holder) next() (word, detail string) {
	h.r.t.Helper()
	select {
	case line, ok := <-h.lines:
		require.True(h.r.t, ok, "the holder exited")
		word, detail, _ = strings.Cut(line, " ")
		return word, detail
	case <-h.r.ctx.Done():
		h.r.t.Fatal("timed out waiting for output from the holder")
	}
	return "", ""
}

// until returns the detail of the first line that starts with word. Earlier lines must start with one of
// others.
func (h *holder) until(word string, others ...string) string {
	h.r.t.Helper()
	for {
		got, detail := h.next()
		if got == word {
			return detail
		}
		require.Contains(h.r.t, others, got, detail)
	}
}

// TestFreezeHolder stops a lock holder with SIGSTOP for longer than its session's TTL, both alone and
// together with its member. Another client acquires the lock in the meantime. When the holder resumes, it
// must learn that it has lost the lock, and neither its new writes nor those in flight may take effect.
func TestFreezeHolder(t *testing.T) {
	t.Parallel()
	r := startRing(t)
	var all []*frozenHolder
	for i, together := range []bool{false, true} {
		f := &frozenHolder{r: r, lock: fmt.Sprint("lock ", i), at: r.Members[i], together: together}
		f.holder = r.startLockHolder(f.lock, f.at)
		f.holder.until("holds")
		all = append(all, f)
	}
	for _, f := range all {
		for range 5 {
			f.holder.until("wrote")
		}
		f.freeze()
	}
	next := r.targets(r.Members[2])[0]
	for _, f := range all {
		f.takeOver(next)
	}
	for _, f := range all {
		f.wake()
	}
	for _, f := range all {
		for _, at := range r.targets() {
			require.Equal(t, f.value, f.read(at), "the ledger at %s", at.Name)
		}
	}
}

// frozenHolder is one case of TestFreezeHolder.
type frozenHolder struct {
	r        *ring
	lock     string
	at       *cluster.Member
	together bool // the holder's member is frozen too
	holder   *holder
	value    string // the value that the next holder wrote
}

func (f *frozenHolder) freeze() {
	if f.together {
		f.r.must(f.at.Freeze()) // with a write in flight
		time.Sleep(2 * holderPause)
	}
	f.r.must(process.Freeze(f.holder.pid))
}

// takeOver acquires the lock and writes its ledger.
func (f *frozenHolder) takeOver(at crew.Target) {
	r, start := f.r, time.Now()
	l, err := at.Backend.(backend.Locker).Lock(r.ctx, backend.LockOptions{Key: f.lock})
	r.must(err)
	r.t.Logf("took over %q after waiting %v", f.lock, time.Since(start).Round(time.Millisecond))
	r.must(at.Backend.(backend.Fencer).Fence(r.ctx, backend.FenceOf(l)))
	f.value = fmt.Sprint(l.Token(), " is mine")
	_, err = at.Backend.Put(r.ctx, ledgerOf(f.lock), []byte(f.value), backend.PutOptions{Fence: backend.FenceOf(l)})
	r.must(err)
}

// wake resumes the holder and checks that none of its writes succeeds. A write that took effect before the
// freeze may still be acknowledged now.
func (f *frozenHolder) wake() {
	if f.together {
		f.r.must(f.at.Thaw())
		f.r.must(f.at.WaitServing(f.r.ctx))
	}
	f.holder.thaw()
	f.holder.until("lost", "wrote", "fenced", "unknown-outcome", "no-quorum", "not-ready")
	for range 5 {
		f.r.t.Log(f.holder.until("fenced", "unknown-outcome", "no-quorum", "not-ready"))
	}
}

func (f *frozenHolder) read(at crew.Target) string {
	e, err := at.Backend.Get(f.r.ctx, ledgerOf(f.lock), backend.GetOptions{})
	f.r.must(err)
	return string(e.Value)
}
