// Command chord-plugin runs a node of a replicated key/value store. A host application can load it as a
// storage plugin, or it can run as a standalone agent with an HTTP API. The same binary is the CLI for that
// API.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/cli"

	"github.com/chord-plugin/chord-plugin/internal/agent"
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

func main() {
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
	s := &streams{ctx: ctx, stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, environ: os.Environ(), hangup: &hangup{}}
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
		signal.Stop(signals)
		end()
	}()
	os.Exit(s.run(os.Args[1:]))
}

// run executes a command line and returns the exit code. It returns soon after ctx is canceled.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	s := &streams{ctx: ctx, stdin: stdin, stdout: stdout, stderr: stderr, environ: os.Environ()}
	return s.run(args)
}

func (s *streams) run(args []string) int {
	s.escapeOutput()
	commands := s.commands()
	stdout, stderr := s.stdout, s.stderr
	args = rewriteHelpArgs(args)
	completing := s.completing()
	if len(args) == 0 && !completing {
		fmt.Fprintln(stderr, help(commands))
		return exitUsage
	}
	if !completing {
		if wrong := unknownCommand(commands, args[0]); wrong != "" {
			fmt.Fprintf(stderr, "chord-plugin: %s\n", agent.Redact(wrong))
			return exitUsage
		}
	}
	c := &cli.CLI{
		Name: "chord-plugin", Version: versionText(), Args: args, Commands: commands,
		HelpFunc: func(map[string]cli.CommandFactory) string { return help(commands) }, HelpWriter: stdout, ErrorWriter: stderr, Autocomplete: completing,
	}
	code, err := c.Run()
	if s.log != nil {
		s.log.Flush()
	}
	if err != nil {
		fmt.Fprintf(stderr, "chord-plugin: %v\n", err)
		return exitFailed
	}
	return code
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
}

func (s *streams) commands() map[string]cli.CommandFactory {
	all := map[string]cli.CommandFactory{}
	for _, newOne := range []func(*streams) *command{
		newAgent, newKV, newGet, newPut, newDelete, newList, newWatch, newTxn,
		newSession, newSessionCreate, newSessionRenew, newSessionDestroy, newSessionInfo, newSessionList, newLock, newFence, newFenceList, newFenceDrop,
		newMembers, newRing, newLocate, newStatus, newLeave, newRemove, newZones, newZonesConfirm, newVerify, newCompact, newImport, newExport, newSnapshot, newSnapshotSave, newSnapshotList, newSnapshotForget, newSnapshotInspect, newSnapshotRestore, newSnapshotRevert, newSalvage, newDiscard, newKeygen,
		newTLS, newTLSCA, newTLSCertificate, newTLSRevoke, newToken, newTokenBootstrap, newTokenCreate, newTokenClone, newTokenList, newTokenInfo, newTokenUpdate, newTokenDelete,
		newPolicy, newPolicyPut, newPolicyGet, newPolicyList, newPolicyDelete, newRole, newRolePut, newRoleInfo, newRoleList, newRoleDelete,
		newDebug, newVersion, newPlugin,
	} {
		c := newOne(s)
		all[c.name] = func() (cli.Command, error) { return c, nil }
	}
	return all
}

// unknownCommand returns an error message if the first argument is not a command, and "" otherwise.
func unknownCommand(commands map[string]cli.CommandFactory, first string) string {
	if slices.Contains([]string{"-h", "-help", "--help", "-v", "-version", "--version"}, first) {
		return ""
	}
	if strings.HasPrefix(first, "-") {
		first, _, _ = strings.Cut(first, "=") // the value may be a secret
		return fmt.Sprintf("the flag %s must come after the command, as in: chord-plugin status %s", first, first)
	}
	if _, ok := commands[first]; ok {
		return ""
	}
	return noCommand(commands, "", first)
}

const introduction = `chord-plugin is a replicated key/value store. Each key is stored on up to five
members of a ring, and acknowledged writes survive as long as a majority of them
do. A host application can load this program as its storage plugin. It can also run
as a standalone agent with an HTTP API, which the other commands call.

    chord-plugin agent                 Start an in-memory ring of one member
    chord-plugin kv put greeting hi    Store a value
    chord-plugin kv get greeting       Print it

`

func help(commands map[string]cli.CommandFactory) string {
	return introduction + cli.BasicHelpFunc("chord-plugin")(commands)
}
