//go:build node

// Package node_test runs the Node example in this directory, which loads the real plugin. It needs node and
// the packages that npm ci installs here.
package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// The binaries under test: the real plugin, and a test plugin whose capabilities can be hidden.
var binary, testPlugin string

func TestMain(m *testing.M) {
	if _, err := exec.LookPath("node"); err != nil {
		fmt.Fprintln(os.Stderr, "node is not installed; install Node.js 26 or later, or run make node-test")
		os.Exit(1)
	}
	if _, err := os.Stat("node_modules"); err != nil {
		fmt.Fprintln(os.Stderr, "the packages are missing; run npm ci in integration/hosts/node")
		os.Exit(1)
	}
	testbinary.Main(m, "../../..", func(dir string) {
		binary, testPlugin = filepath.Join(dir, "chord-plugin"), filepath.Join(dir, "testplugin")
	}, "./cmd/chord-plugin", "./plugin/internal/testplugin")
}

// run runs the example and returns its output. It requires that no temporary files are left behind.
func run(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	var out, log bytes.Buffer
	cmd := exec.CommandContext(ctx, "node", append([]string{"example.js"}, args...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+dir, "CHORD_LOG_LEVEL=not for the plugin")
	cmd.Stdout, cmd.Stderr = &out, &log
	err = cmd.Run()
	left, rerr := os.ReadDir(dir)
	require.NoError(t, errors.Join(rerr, ctx.Err()), "%s", &log)
	require.Empty(t, left)
	return out.String(), log.String(), err
}

// A Go host reads what the Node host wrote to a ring of three, and vice versa.
func TestRing(t *testing.T) {
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Members: 3})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(func() {
		cancel()
		require.NoError(t, c.Close())
	})
	require.NoError(t, c.Start(ctx))
	seeds := strings.Join(c.Seeds(), ",")
	store, err := plugin.Open(ctx, plugin.Config{Path: binary, Configuration: map[string]string{"name": "go", "role": "client", "seeds": seeds}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	_, err = store.Put(ctx, "node/gö", []byte("from Go"), backend.PutOptions{})
	require.NoError(t, err)

	out, log, err := run(t, binary, "name=node", "role=client", "seeds="+seeds)
	require.NoError(t, err, log)
	require.Equal(t, `protocol 1: transactions, watches, sessions, locks, fences, expiry, change feed
refused: Conflict, key node/greeting
get: hello, ring
list: node/deep/ node/greeting node/gö
deleted: null
closed
`, out)
	e, err := store.Get(ctx, "node/deep/er", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, []byte{0, 255}, e.Value)
	r, err := store.List(ctx, backend.ListQuery{Prefix: "node/"})
	require.NoError(t, err)
	require.Equal(t, []string{"node/deep/er", "node/gö"}, r.Names())
}

// The host can follow the change feed, and knows its error codes.
func TestChanges(t *testing.T) {
	const script = `(async () => {
  const chord = await require('./chord.js').Chord.open(process.argv[1], {}, { needs: ['change feed'] });
  const put = (key) => chord.call('Put', { key: Buffer.from(key) });
  const changes = (cursor) => chord.call('Changes', { prefix: Buffer.from('app/'), cursor, waitNs: '5000000000' });
  const [{ cursor }] = await changes();
  await put('other');
  await put('app/k');
  console.log((await changes(cursor)).flatMap((chunk) => chunk.keys).join(' '));
  for (const key of ['error/16', 'error/17']) await put(key).catch((err) => console.log(err.code));
  await chord.close();
})()`
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "node", "-e", script, testPlugin).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "app/k\nTooOld\nUnsupported\n", string(out))
}

// grpc-js closes a connection that has been idle for half an hour. The plugin follows the host's process instead.
func TestPluginOutlastsAConnectionAndEndsWithItsHost(t *testing.T) {
	const script = `(async () => {
  const { promisify } = require('node:util');
  const grpc = require('@grpc/grpc-js');
  const { Client } = grpc;
  const impatient = { 'grpc.client_idle_timeout_ms': 1000, 'grpc.use_local_subchannel_pool': 1 };
  Object.defineProperty(grpc, 'Client', { value: function (to, secure, options) { return new Client(to, secure, { ...options, ...impatient }); } });
  const chord = await require('./chord.js').Chord.open(process.argv[1], { closed_file: process.argv[2] });
  const channel = chord.client.getChannel();
  const idle = promisify(channel.watchConnectivityState.bind(channel));
  await idle(grpc.connectivityState.READY, Infinity);
  await chord.call('Put', { key: Buffer.from('k') });
  console.log(chord.process.pid);
  process.kill(process.pid, 'SIGKILL');
})()`
	closed := filepath.Join(t.TempDir(), "closed")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "node", "-e", script, testPlugin, closed).CombinedOutput() // The host is killed.
	require.Regexp(t, `^\d+\n$`, string(out))
	require.NoError(t, process.Wait(ctx, "the plugin to close its backend", func(context.Context) error {
		_, err := os.Stat(closed)
		return err
	}))
}

// The documentation shows the example's actual output.
func TestDocument(t *testing.T) {
	text, err := os.ReadFile("../../../docs/hosts/go.md")
	require.NoError(t, err)
	out, log, err := run(t, binary, "memory=true")
	require.NoError(t, err, log)
	require.Contains(t, strings.ReplaceAll(string(text), "\n    ", "\n"), "memory=true\n\n"+out)
}

// Each failure produces a descriptive error and leaves nothing behind.
func TestRefused(t *testing.T) {
	script := func(line string) string {
		path := filepath.Join(t.TempDir(), "program")
		require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"+line+"\n"), 0o700))
		return path
	}
	for name, test := range map[string]struct {
		args []string
		says string
	}{
		"an unknown setting":     {[]string{binary, "nam=n"}, `ChordError: Invalid: nam: unknown setting; did you mean "name"?`},
		"no program":             {[]string{"/nowhere/plugin"}, "/nowhere/plugin"},
		"another program":        {[]string{script("exit 0")}, "did not start as a plugin"},
		"another line":           {[]string{script("echo Hello, world!; exec cat")}, "did not shake hands: Hello, world!"},
		"a newer protocol":       {[]string{script("echo '1|2|unix|/nowhere|grpc|AAAA'; exec cat")}, "speaks protocol 2, this program 1"},
		"a missing capability":   {[]string{testPlugin, "blind=true"}, "ChordError: Invalid: the plugin test 1.2 has no transactions"},
		"a backend that crashes": {[]string{testPlugin, "open=exit"}, "ChordError: UnknownOutcome"},
	} {
		t.Run(name, func(t *testing.T) {
			out, log, err := run(t, test.args...)
			require.Error(t, err)
			require.Contains(t, log, test.says)
			require.Empty(t, out)
		})
	}
}

// The example must stay short enough to read and copy.
func TestIsShort(t *testing.T) {
	lines := 0
	for _, file := range []string{"chord.js", "example.js"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		lines += bytes.Count(text, []byte("\n"))
	}
	require.LessOrEqual(t, lines, 150)
}
