// Package command is the program chord-plugin: its commands, the agent, and the plugin that a host starts. The
// function tasks in main.go lists all commands.
//
// The package is exported only so that cmd/chord-plugin and plugin/builtin can call [Main] and [HostMain].
package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// Exit codes.
const (
	exitDone   = 0
	exitFailed = 1
	exitUsage  = 2
	exitNoKey  = 3
	exitTooOld = 4
	exitDoubts = 5
)

// Main runs the command that args give, or serves the host that started the process, and then exits. The commit
// may be empty. The command setup installs the systemd units, which are given by their file names.
func Main(args []string, buildVersion, buildCommit string, systemdUnits map[string][]byte) {
	version, releaseCommit, units = buildVersion, buildCommit, systemdUnits
	runProcess(args, &streams{pluginParents: unixsock.PluginParents()})
}

// HostMain is like Main, for a host that has the plugin built in.
func HostMain(args []string) {
	version = SourceVersion
	runProcess(args, &streams{inHost: true, pluginParents: unixsock.PluginParents()})
}

// runProcess connects s to the process's streams, environment and signals, and does the work of Main.
func runProcess(args []string, s *streams) {
	tuneGC()
	if plugin.Launched() {
		os.Exit(servePlugin(os.Stderr))
	}
	ctx, end := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	hangups := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signal.Notify(hangups, syscall.SIGHUP)
	}
	s.stdin, s.stdout, s.stderr = os.Stdin, os.Stdout, os.Stderr
	s.ctx, s.environ, s.hangup = ctx, os.Environ(), &hangup{}
	go func() {
		for ends := false; !ends; {
			select {
			case <-signals:
				ends = true
			case <-hangups: // further SIGHUPs are ignored after a fatal one, because shells repeat the terminal's
				ends = s.hangup.handle()
			}
		}
		// Restore the default handlers before canceling, so that a second signal kills the process however
		// quickly it follows the first.
		if !isChild() {
			signal.Stop(signals)
		}
		end()
	}()
	os.Exit(s.run(args))
}

// run executes a command line and returns the exit code. It returns soon after ctx is canceled.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	s := &streams{ctx: ctx, stdin: stdin, stdout: stdout, stderr: stderr, environ: os.Environ()}
	return s.run(args)
}

// streams holds a command's standard streams and environment.
type streams struct {
	ctx            context.Context
	stdin          io.Reader
	stdout, stderr io.Writer
	environ        []string
	piped          []byte           // the content of the flag's file that is "-", or nil
	hangup         *hangup          // nil in tests
	log            *agent.LogWriter // stderr of an agent; nil for other commands
	inHost         bool             // whether the command line is a host's own, through plugin/builtin
	pluginParents  []string         // where to look for plugins in memory
}

// A task is one section of the list of commands.
type task struct {
	title    string
	commands []func(*streams) *command
}

// tasks registers every command, in the order of the help and the reference manual.
func tasks() []task {
	type commands = []func(*streams) *command
	return []task{
		{"Set up a ring", commands{
			newInit, newSetup, newImport, newValidate, newAgent, newTLS, newTLSCA, newTLSCertificate, newTLSRevoke, newKeygen,
		}},
		{"Check its health", commands{
			newStatus, newMembers, newRing, newZones, newVerify, newLocate, newDebug,
		}},
		{"Maintain members", commands{
			newLeave, newRemove, newZonesConfirm, newCompact, newDiscard,
		}},
		{"Back up and restore", commands{
			newSnapshot, newSnapshotSave, newSnapshotList, newSnapshotInspect, newSnapshotLog, newSnapshotOpen,
			newSnapshotRestore, newSnapshotRevert, newSnapshotForget, newExport, newSalvage,
		}},
		{"Control access", commands{
			newToken, newTokenBootstrap, newTokenCreate, newTokenClone, newTokenList, newTokenInfo, newTokenUpdate,
			newTokenDelete,
			newPolicy, newPolicyPut, newPolicyGet, newPolicyList, newPolicyDelete,
			newRole, newRolePut, newRoleInfo, newRoleList, newRoleDelete,
		}},
		{"Read and write keys", commands{
			newKV, newGet, newPut, newDelete, newList, newWatch, newTxn,
		}},
		{"Use locks and sessions", commands{
			newLock,
			newSession, newSessionCreate, newSessionRenew, newSessionDestroy, newSessionInfo, newSessionList,
			newFence, newFenceList, newFenceDrop,
		}},
		{"About this program", commands{
			newVersion, newPlugin,
		}},
	}
}

// commands returns all commands by name.
func (s *streams) commands() map[string]*command {
	all := map[string]*command{}
	for _, t := range tasks() {
		for _, newOne := range t.commands {
			c := newOne(s)
			all[c.name] = c
		}
	}
	return all
}

const introduction = `chord-plugin is a replicated key/value store without a leader, and a storage backend
for Vault and OpenBao. Each key is stored on up to five members of a ring, and
acknowledged writes survive as long as a majority of them do.

Each member is an agent. It serves a Vault or OpenBao server on the same machine, and
an HTTP API that the other commands call. A host application can load this program as
its storage plugin instead.

To move Vault or OpenBao from Raft storage, begin with: chord-plugin help init

Usage: chord-plugin COMMAND [flags] [arguments]
`

// help returns the introduction and the list of commands.
func (s *streams) help() string {
	var b strings.Builder
	b.WriteString(introduction)
	for _, t := range tasks() {
		fmt.Fprintf(&b, "\n%s:\n", t.title)
		for _, newOne := range t.commands {
			c := newOne(s)
			fmt.Fprintf(&b, "    %-19s %s\n", c.name, c.synopsis)
		}
	}
	b.WriteString("\nRun chord-plugin help COMMAND for a command's description and flags.")
	return b.String()
}
