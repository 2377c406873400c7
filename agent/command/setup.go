package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/install"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// units holds the systemd units of the package, by file name. Main sets it, except in a host.
var units map[string][]byte

const setupText = `Run this as root on the machine for which chord-plugin init has written BUNDLE. It
writes the agent's configuration and certificates to /etc/chord-plugin, adds drop-ins
for systemd, and enables and starts the agent. Without the package, it also installs
this binary, the agent's user and the package's units.

It prints the storage stanza for Vault or OpenBao, and never edits or restarts the
server. Nor does it restart an agent that has a ring, which only reloads its certificates.
If other files have changed, it says that a restart is due, until that has happened.
It stops if OpenBao's configuration shows that a move from Raft would invalidate tokens.

Running it again is safe. It changes nothing if the bundle is for another machine or
ring, comes from an outdated copy of init's directory, or if you have edited one of its files.`

func newSetup(s *streams) *command {
	c := newCommand(s, "setup", "BUNDLE|-", "Install a bundle on this machine, and start its agent")
	c.text, c.minArgs, c.maxArgs = setupText, 1, 1
	var opts install.Options
	dryRun := c.flags.Bool("dry-run", false, "Show the files without their secrets, and change nothing")
	c.flags.BoolVar(&opts.KeepEdits, "keep-edits", false, "Leave the files that you have edited as they are, and install the rest")
	c.flags.BoolVar(&opts.KeepData, "keep-data", false, "Accept an existing data directory as this member's, as after reinstalling the system")
	c.flags.BoolVar(&opts.AllowRollback, "allow-rollback", false, "Install the bundle even if it undoes a revocation, a change of keys, or credentials")
	c.run = func(ctx context.Context, args []string) error {
		if units == nil && !*dryRun {
			return errors.New("this program is a host with the plugin built in, and cannot be installed as an agent; run setup with the binary chord-plugin")
		}
		b, err := s.readBundle(args[0])
		if err != nil {
			return err
		}
		if !*dryRun && os.Geteuid() != 0 {
			return errors.New("this command needs root; run it with sudo")
		}
		machine, err := install.ThisMachine(units)
		if err != nil {
			return err
		}
		plan, err := machine.Plan(ctx, b, opts)
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%w; run the command with sudo", err)
		}
		if err != nil {
			return err
		}
		if *dryRun {
			showPlan(s.stdout, plan)
		}
		if plan.Refusal != nil {
			return fmt.Errorf("nothing was changed: %w", plan.Refusal)
		}
		host := bundle.Hosts[b.Host]
		release := serverRelease(ctx, host)
		if b.Host == "openbao" {
			err = checkTokensSurvive(host.Config, release)
			if err != nil {
				return fmt.Errorf("nothing was changed: %w", err)
			}
		}
		if !*dryRun {
			if err := s.install(ctx, machine, plan); err != nil {
				return err
			}
		}
		return printStanza(s.stdout, b, release, plan.First)
	}
	return c
}

func (s *streams) readBundle(name string) (*bundle.Bundle, error) {
	if name == standardStream {
		packed, err := s.readStdin("BUNDLE")
		if err != nil {
			return nil, err
		}
		return bundle.Decode(bytes.NewReader(packed))
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("%w; copy the bundle that chord-plugin init wrote for this machine", err)
	}
	defer f.Close() // read-only
	b, err := bundle.Decode(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return b, nil
}

func showPlan(out io.Writer, plan *install.Plan) {
	if plan.Binary != "" {
		fmt.Fprintf(out, "==> %s would be a copy of this binary\n\n", plan.Binary)
	}
	for _, f := range plan.Files {
		if f.Mode == 0 {
			fmt.Fprintf(out, "==> %s is no longer needed, and would be %s\n\n", f.Path, f.State)
		} else {
			fmt.Fprintf(out, "==> %s (mode %04o) would be %s\n%s\n", f.Path, f.Mode, f.State, f.Shown())
		}
	}
}

// install carries out a plan, and checks that the agent runs.
func (s *streams) install(ctx context.Context, machine *install.Machine, plan *install.Plan) error {
	changes := restartNeed{inRing: plan.NeedsRestart(false), withoutRing: plan.NeedsRestart(true)}
	if err := plan.Install(ctx); err != nil {
		return fmt.Errorf("%w\nThe installation is incomplete; correct that, and repeat this command", err)
	}
	var rows [][]string
	if plan.Binary != "" {
		rows = append(rows, []string{string(install.Created), plan.Binary})
	}
	for _, f := range plan.Files {
		rows = append(rows, []string{string(f.State), f.Path})
	}
	if err := printTable(s.stdout, rows); err != nil {
		return err
	}
	for _, f := range plan.Files {
		if names := plan.LeftOut(f); len(names) > 0 {
			fmt.Fprintf(s.stderr, "warning: your edited %s does not have the bundle's values of %s.\n"+
				"To get them, move it away, repeat this command, and make your edits again.\n", f.Path, strings.Join(names, ", "))
		}
	}

	return s.startAgent(ctx, machine, changes)
}

const restartDue = `
The agent has reloaded its certificates, but a restart is due for the other changes.
Run sudo systemctl restart chord-plugin, one machine at a time, and wait for status -check between them.`

// restartNeed says what the new files mean for an agent that is running.
type restartNeed struct{ inRing, withoutRing bool }

// startAgent starts or reloads the agent, and says what remains to be done.
func (s *streams) startAgent(ctx context.Context, machine *install.Machine, need restartNeed) error {
	wasRunning := machine.Run(ctx, "systemctl", "is-active", "--quiet", install.Service) == nil
	restart := false
	if wasRunning && need.withoutRing { // An agent without a ring serves nobody, and may be waiting for a mistyped machine.
		status, err := askNewAgent(ctx)
		restart = err == nil && status.RingID == ""
	}
	began := time.Now()
	var status *ringadmin.Status
	err := machine.Start(ctx, restart)
	if err == nil {
		status, err = askNewAgent(ctx)
	}
	if err != nil {
		return fmt.Errorf("the files are installed, but the agent does not run: %w\n%s", err, agentLog(ctx, began))
	}
	check := "Check it with: sudo " + machine.Command() + " status"
	switch isOld := wasRunning && !restart; {
	case isOld && (need.inRing || isRestartDue(status)):
		fmt.Fprintln(s.stdout, restartDue)
	case isOld:
		fmt.Fprintln(s.stdout, "\nThe agent has reloaded its certificates, and keeps running.")
	case status.RingID == "":
		fmt.Fprintln(s.stdout, "\nThe agent is running, and is looking for the other machines. It joins their ring, or forms one once all are set up.\n"+check)
	default:
		fmt.Fprintln(s.stdout, "\nThe agent is running. "+check)
	}
	return nil
}

func isRestartDue(status *ringadmin.Status) bool {
	return slices.ContainsFunc(problem.In(status, ringadmin.SeverityWarning), func(d ringadmin.Diagnostic) bool {
		return d.Kind == problem.RestartDue.Name
	})
}

// askNewAgent returns the status of the agent that systemd has started. systemd also reports success for a member that
// has left, and exits at once.
func askNewAgent(ctx context.Context) (*ringadmin.Status, error) {
	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: agent.SocketAddr(bundle.DataDir), StartWait: startWait})
	if err != nil {
		return nil, err
	}
	defer client.Close() // always nil
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return client.Status(ctx)
}

// agentLog returns the end of what the agent has logged since a time.
func agentLog(ctx context.Context, since time.Time) string {
	log, _ := exec.CommandContext(ctx, "journalctl", "--unit", install.Service, "--identifier", "chord-plugin",
		"--since", fmt.Sprint("@", since.Unix()), "--lines", "5", "--output", "cat", "--no-pager").Output() // The advice below remains.
	return string(log) + "The whole log is in: journalctl -u chord-plugin"
}

// serverRelease returns the release of the installed server, which may be unknown.
func serverRelease(ctx context.Context, host bundle.Host) hostkeys.Release {
	if host.Program == "" {
		return hostkeys.Release{}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	version, _ := exec.CommandContext(ctx, host.Program, "version").Output() // The server may be in a container.
	return bundle.ReleaseIn(string(version))
}

// printStanza prints what the server's configuration needs, if the bundle is for one.
func printStanza(out io.Writer, b *bundle.Bundle, release hostkeys.Release, first bool) error {
	host, ok := bundle.Hosts[b.Host]
	if !ok {
		return nil
	}
	var indented strings.Builder
	for line := range strings.Lines(host.Stanza(release)) {
		indented.WriteString(strings.TrimRight("    "+line, " \n") + "\n")
	}
	advice := ""
	if first {
		advice = "If the cluster's data is still in another storage, import it before you switch.\n"
	}
	_, err := fmt.Fprintf(out, "\n%s uses the ring with this storage stanza in %s.\n%s\n%s", host.Product, host.Config, advice, &indented)
	return err
}
