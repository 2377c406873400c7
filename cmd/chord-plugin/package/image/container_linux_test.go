package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// enter runs a program as a container engine would: with its own host name, as a user without capabilities, and
// on a root in which only the volume is writable. There is not even /proc or /dev.
const enter = `root=$1 user=$3; hostname "$2"; shift 3
mount --bind "$root" "$root"
mount --bind "$root/` + volume + `" "$root/` + volume + `"
mount -o remount,bind,ro "$root"
exec unshare --map-user="${user%:*}" --map-group="${user#*:}" --root="$root" "$@"`

// A container is an unpacked image.
type container struct {
	t      *testing.T
	root   string
	config v1.Config
}

func unpack(t *testing.T, image v1.Image) container {
	config, err := image.ConfigFile()
	require.NoError(t, err)
	c := container{t, t.TempDir(), config.Config}
	files := mutate.Extract(image)
	defer files.Close()
	cmd := exec.Command("tar", "-xvv", "--numeric-owner", "--no-same-owner", "-C", c.root)
	cmd.Stdin = files
	listing, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", listing)
	// The namespace has only one user, so the owner is checked here.
	require.Regexp(t, "drwx------ "+strings.ReplaceAll(c.config.User, ":", "/")+" .* "+volume, string(listing))
	return c
}

// command returns a command that runs the entry point in the namespaces that the flags of unshare select.
func (c container) command(namespaces, host string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), "unshare", slices.Concat([]string{namespaces, "sh", "-ec", enter, "sh", c.root, host, c.config.User}, c.config.Entrypoint, args)...)
	cmd.Env = append(slices.Clone(c.config.Env), "PATH="+os.Getenv("PATH"))
	cmd.Stderr = c.t.Output()
	return cmd
}

// try runs a command beside the agent. It has no network, so it can reach only the socket in the volume.
func (c container) try(input, line string) (string, error) {
	cmd := c.command("-rmun", "exec", strings.Fields(line)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.Output()
	return string(out), err
}

func (c container) exec(input, line string) string {
	c.t.Helper()
	out, err := c.try(input, line+" -timeout 1m -data-dir /"+volume)
	require.NoError(c.t, err, line)
	return out
}

// start starts the agent, and returns a function that stops it.
func (c container) start(host, ip string, flags ...string) (stop func()) {
	cmd := c.command("-rmu", host, slices.Concat(c.config.Cmd, []string{"-gossip-addr", ip + ":0", "-mesh-addr", ip + ":0", "-http-addr="}, flags)...)
	require.NoError(c.t, cmd.Start())
	wait := sync.OnceValue(cmd.Wait)
	c.t.Cleanup(func() { _ = wait() }) // The test's context has killed it.
	return func() {
		require.NoError(c.t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(c.t, wait())
	}
}

type status struct {
	Name, ID, State string
	Quorum          bool
	GossipAddr      string `json:"gossip_addr"`
}

// await waits until the agent answers and, if serving is set, serves with a quorum.
func (c container) await(serving bool) (s status) {
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		out, _ := c.try("", "status -json -timeout 2s") // It also fails while there is no ring.
		require.NoError(t, json.Unmarshal([]byte(out), &s))
		require.True(t, !serving || s.Quorum && s.State == "serving", out)
	}, time.Minute, 200*time.Millisecond)
	return s
}

func TestContainers(t *testing.T) {
	program := filepath.Join(t.TempDir(), "chord-plugin")
	shell(t, "../..", `CGO_ENABLED=0 go build -o "$1" .`, program)
	image, err := tarball.ImageFromPath(filepath.Join(buildImages(t, program), "chord-plugin-1.2.3-image-"+runtime.GOARCH+".tar"), nil)
	require.NoError(t, err)
	a, b := unpack(t, image), unpack(t, image)
	a.start("first", "127.0.0.2", "-expect=2")
	seeds := "-seeds=" + a.await(false).GossipAddr
	stop := b.start("second", "127.0.0.3", "-expect=2", seeds)
	before := b.await(true)
	b.exec("hello", "kv put greeting -")

	// The ring of two has a quorum only if the recreated container is the same member.
	stop()
	b.start("recreated", "127.0.0.4", "-expect=2", seeds)
	after := b.await(true)
	require.Equal(t, "second", after.Name)
	require.Equal(t, before.ID, after.ID)
	a.await(true)
	require.Equal(t, "hello", a.exec("", "kv get greeting"))

	_, err = b.try("", "kv put greeting welcome -timeout 1m")
	require.NoError(t, err, "a change finds the container's member without -data-dir")
	_, err = b.try("", "tls ca -dir /tmp")
	require.Error(t, err, "the root is read-only")
	require.True(t, strings.HasPrefix(b.exec("", "debug -"), "\x1f\x8b"), "the bundle is compressed with gzip")
	b.exec(b.exec("", "export -"), "import json - -prefix copy/")
	b.exec(b.exec("", "snapshot save -"), "snapshot restore -replace -no-save -")
	require.Equal(t, "welcome", b.exec("", "kv get copy/greeting"))
}
