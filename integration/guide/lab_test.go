//go:build guide

package guide

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// patience limits each command and each wait, by the lab's clock. It only ends a hang.
const patience = 4 * time.Minute

// labAddress is the lab's own address on the machines' network.
const labAddress = "10.0.0.254"

// bareBinary is the binary under test, in the lab and on each machine.
const bareBinary = "/payload/new/chord-plugin-linux-amd64"

// A lab holds the machines of one test.
type lab struct {
	// command starts the lab, and process is the running one.
	command []string
	process *exec.Cmd
	server  *rpc.Client
	// machines are those that have a disk, by address.
	machines map[string]*machine
	// workstation is the machine from which the user works, and key its public SSH key.
	workstation *machine
	key         string
}

// newLab starts a lab with a workstation. Its directory /payload has the scripts of testdata, Vault, and the built files in new.
func newLab(t *testing.T) *lab {
	require.NotEmpty(t, *images, "run make guide-test or make vm-test")
	t.Parallel()
	payload := collectPayload(t)
	l := &lab{machines: map[string]*machine{}}
	l.command = []string{"testdata/namespaces", filepath.Join(*images, "machine.tar"), payload, t.TempDir()}
	if *inGuest {
		l.command = []string{"testdata/guest", *images, payload, t.TempDir()}
	}
	t.Cleanup(func() {
		if t.Failed() {
			l.logJournals(t)
		}
		l.stop()
	})
	l.start(t)
	l.addWorkstation(t)
	return l
}

func collectPayload(t *testing.T) string {
	dir := t.TempDir()
	self, err := os.Executable()
	require.NoError(t, err)
	vaultPath, err := exec.LookPath(*vault)
	require.NoError(t, err)
	sources := [][2]string{{"testdata/.", "."}, {self, "server"}, {vaultPath, "vault"}, {*packages, "new"}}
	if *released != "" {
		sources = append(sources, [2]string{*released, "old"})
	}
	for _, source := range sources {
		output, err := exec.Command("cp", "-rL", source[0], filepath.Join(dir, source[1])).CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	output, err := exec.Command("chmod", "-R", "a+rX", dir).CombinedOutput()
	require.NoError(t, err, "%s", output)
	return dir
}

func (l *lab) start(t *testing.T) {
	cmd := exec.Command(l.command[0], l.command[1:]...)
	cmd.Stderr = os.Stderr
	// If the test dies, the namespaces end with their input. qemu does not notice that.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if *inGuest {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	l.process = cmd
	l.server = rpc.NewClient(pipes{stdout, stdin})
	l.must(t, "/payload/machine", "bridge")
}

// stop ends the lab without warning its machines.
func (l *lab) stop() {
	if l.process == nil {
		return
	}
	if *inGuest {
		_ = l.process.Process.Kill() // It may have ended.
	}
	_ = l.server.Close() // likewise
	_ = l.process.Wait() // The status of a killed process says nothing.
	l.process = nil
}

// cutPower stops all machines at once. Only a guest also loses what they have not synced.
func (l *lab) cutPower(t *testing.T) {
	if *inGuest {
		l.stop()
		return
	}
	l.must(t, append([]string{"/payload/machine", "kill"}, slices.Collect(maps.Keys(l.machines))...)...)
}

func (l *lab) restorePower(t *testing.T) {
	if *inGuest {
		l.start(t)
	}
	for _, m := range l.machines {
		m.boot(t)
	}
}

// call calls the server. Its own limit covers a lab that hangs, whose clock may be many times slower than ours.
func (l *lab) call(method string, args, reply any) error {
	select {
	case done := <-l.server.Go("Server."+method, args, reply, nil).Done:
		return done.Error
	case <-time.After(5 * patience):
		return fmt.Errorf("the lab has not answered for %s", 5*patience)
	}
}

// run runs a program in the lab itself. An error includes the output.
func (l *lab) run(stdin string, args ...string) (string, error) {
	var result Result
	err := l.call("Run", Command{Args: args, Stdin: stdin, Timeout: patience}, &result)
	if err != nil {
		return "", err
	}
	if result.Failure != "" {
		return result.Output, fmt.Errorf("%s: %s\n%s", args[len(args)-1], result.Failure, result.Output)
	}
	return result.Output, nil
}

func (l *lab) must(t *testing.T, args ...string) string {
	t.Helper()
	output, err := l.run("", args...)
	require.NoError(t, err)
	return output
}

// fetch sends an HTTP request, and decodes the JSON of a successful answer into reply, unless that is nil.
func (l *lab) fetch(request Request, reply any) (status int, err error) {
	var response Response
	err = l.call("Fetch", request, &response)
	switch {
	case err != nil:
		return 0, err
	case response.Status >= 300:
		return response.Status, fmt.Errorf("%s %s: status %d: %s", request.Method, request.URL, response.Status, response.Body)
	case reply == nil:
		return response.Status, nil
	}
	return response.Status, json.Unmarshal([]byte(response.Body), reply)
}

// sleep waits by the lab's clock, and returns its time.
func (l *lab) sleep(t *testing.T, d time.Duration) (now time.Time) {
	require.NoError(t, l.call("Sleep", d, &now))
	return now
}

// await repeats a check until it passes.
func (l *lab) await(t *testing.T, what string, check func() error) {
	t.Helper()
	deadline := l.sleep(t, 0).Add(patience)
	for {
		err := check()
		if err == nil {
			return
		}
		if l.sleep(t, time.Second).After(deadline) {
			t.Fatalf("waiting for %s: %v", what, err)
		}
	}
}

func (l *lab) logJournals(t *testing.T) {
	for _, address := range slices.Sorted(maps.Keys(l.machines)) {
		for _, unit := range []string{"chord-plugin", "vault"} {
			journal, _ := l.machines[address].root("", "journalctl --no-pager -qn 40 -u "+unit) // The machine may be off.
			t.Logf("the journal of %s on %s:\n%s", unit, address, strings.TrimSpace(journal))
		}
	}
}
