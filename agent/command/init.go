package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

const initText = `Run this on a workstation, in a private directory. It creates a CA, a gossip key and
the operator's token, and writes NAME.bundle for each machine. chord-plugin setup
installs a bundle. The ring then has TLS, ACLs, metrics and hourly snapshots.

    chord-plugin init -for vault 10.0.0.1 10.0.0.2 10.0.0.3

A MACHINE is [NAME=]ADDRESS[@ZONE], such as a=10.0.0.1@eu-west-1a. The address is the
IP address or host name at which the others reach it, and the default of its name.

The other commands then call this ring, with the operator's token. They do so in this
directory, and also elsewhere if it is your first ring.

Run init again in the same directory to change the ring. It keeps what you leave out,
and rewrites only the bundles that change.

    chord-plugin init 10.0.0.4                    Add a machine
    chord-plugin init -drop 10.0.0.3 10.0.0.4     Replace one
    chord-plugin init 10.0.0.3=10.0.1.3           Give one a new address
    chord-plugin init -renew                      Renew all certificates
    chord-plugin init -rotate-backup-key          Encrypt the backups to a new key

Back up the directory. The CA's key and the key that decrypts backups are only there. If it
is lost, -recover rebuilds the rest from one machine's files, in an empty directory.
List all machines again:

    ssh 10.0.0.1 sudo tar -C /etc/chord-plugin -c . | chord-plugin init -recover - MACHINE...`

func newInit(s *streams) *command {
	c := newCommand(s, "init", "[MACHINE]...", "Create a ring's keys, and a bundle for each of its machines")
	c.text, c.maxArgs = initText, math.MaxInt
	var req ringdir.Request
	c.flags.StringVar(&req.Host, "for", "", "The `SERVER` on each machine: vault or openbao\nDefault: none")
	c.flags.StringVar(&req.Name, "ring-name", "", "The `NAME` of a new ring\nDefault: the server's, with a random suffix")
	c.flags.StringVar(&req.Bucket, "bucket", "", "Encrypt the snapshots, and save them at this `URL`, such as s3://backups/prod\n"+
		"Default: a directory on the machines")
	bucketEnv := c.flags.String("bucket-env", "", "Put the AWS_* variables in this `FILE` into the bundles, such as the bucket's "+
		"endpoint and keys, or - for standard input\nDefault: the machines use their instance roles")
	keep := c.flags.Int("keep", 0, "Keep this `NUMBER` of hourly snapshots. In a bucket, you can restore any moment since the oldest\n"+
		"Default: 96 in a bucket, otherwise 24")
	keepDays := c.flags.Int("keep-days", 0, "Also keep the first snapshot of each day, for this `NUMBER` of days\n"+
		"Default: 31 in a bucket, otherwise 0")
	c.flags.Func("drop", "Take this `MACHINE` out of the bundles and of "+ringdir.PrometheusFile+"; can be repeated", func(v string) error {
		req.Drop = append(req.Drop, agent.TrimSpace(v))
		return nil
	})
	c.flags.BoolVar(&req.Renew, "renew", false, "Give every bundle a new certificate, valid for a year\n"+
		"Default: only those that expire within 30 days")
	c.flags.BoolVar(&req.RotateBackupKey, "rotate-backup-key", false, "Encrypt to a new key from now on: the one that you have put into "+
		ringdir.BackupKeyFile+", or else one that init adds to that file")
	c.flags.BoolVar(&req.AllowRollback, "allow-rollback", false, "Accept that a file of the directory is missing, or has returned to an earlier state")
	nat := c.flags.Bool("nat", false, "The machines are behind NAT, and do not have their addresses themselves; -nat=false ends that")
	recoverFrom := c.flags.String("recover", "", "Rebuild a lost directory from this `FILE`, a tar archive of a machine's "+bundle.ConfigDir+", or - for standard input")
	dir := c.flags.String("dir", ".", "The ring's `DIRECTORY`\nDefault: the current directory")
	c.run = func(_ context.Context, args []string) (err error) {
		for _, name := range c.given("for", "ring-name", "bucket", "bucket-env", "recover", "dir") {
			if c.flags.Lookup(name).Value.String() == "" { // probably an unset shell variable
				return usagef("-%s: the value is empty; give one, or leave the flag out", name)
			}
		}
		req.Host, req.Bucket = strings.ToLower(agent.TrimSpace(req.Host)), agent.TrimSpace(req.Bucket)
		if len(c.given("keep")) > 0 {
			req.Keep = keep
		}
		if len(c.given("keep-days")) > 0 {
			req.KeepDays = keepDays
		}
		for _, arg := range args {
			m, err := ringdir.ParseMachine(arg)
			if err != nil {
				return &usageError{err}
			}
			req.Machines = append(req.Machines, m)
		}
		if len(c.given("nat")) > 0 {
			req.NAT = nat
		}
		if *bucketEnv != "" {
			req.BucketEnv, err = s.readBucketEnv(*bucketEnv)
			if err != nil {
				return usagef("-bucket-env: %w", err)
			}
		}
		if *recoverFrom != "" {
			req.Recover, err = s.readInstalled(*recoverFrom)
			if err != nil {
				return usagef("-recover: %w", err)
			}
		}
		if len(c.given("ring-name", "recover", "dir")) == 0 {
			if err := s.checkNotElsewhere(); err != nil {
				return err
			}
		}
		res, err := ringdir.Init(*dir, req)
		if err != nil {
			return agent.RedactError(err)
		}
		return s.printInit(*dir, req, res)
	}
	return c
}

func (s *streams) readBucketEnv(name string) ([]ringdir.Variable, error) {
	if name != standardStream {
		return ringdir.ReadBucketEnv(name)
	}
	piped, err := s.readStdin("FILE")
	if err == nil {
		piped, err = textfile.Read(bytes.NewReader(piped), maxPiped)
	}
	if err != nil {
		return nil, err
	}
	return ringdir.ParseBucketEnv("standard input", string(piped))
}

func (s *streams) readInstalled(name string) (*ringdir.Installed, error) {
	if name == standardStream {
		piped, err := s.readStdin("FILE")
		if err != nil {
			return nil, err
		}
		return ringdir.ReadInstalled(bytes.NewReader(piped))
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	return ringdir.ReadInstalled(f)
}

const recoveredAdvice = `
The key of the former CA is lost, so the bundles have a new CA, and trust both. Install them one
right after the other, and give Prometheus and other clients the new ` + ringdir.CallersFile + `.
Then remove the former CA from ` + ringdir.CAFile + `, as that file says, run init, and install them again.
`

const rotatedAdvice = `
The machines encrypt to the new key once they have their bundles, and have been restarted.
The earlier snapshots still need the earlier key. Before you restart them, replace every copy
of backup.key. That includes standby.key at a standby ring, whose follower then needs a restart.
`

// checkNotElsewhere returns an error if the current directory has no ring, but the user has one. A change that is meant
// for that ring would otherwise create a second.
func (s *streams) checkNotElsewhere() error {
	if _, err := os.Lstat(ringdir.RingFile); err == nil {
		return nil
	}
	dir, err := os.Readlink(ringdir.DefaultLink(s.environ))
	if err != nil {
		return nil
	}
	usual, err := ringdir.Read(dir)
	if err != nil {
		return nil
	}
	return usagef("this directory has no ring. To change the ring %s, run the command in %s. "+
		"To create another ring here, add -ring-name NAME", usual.Name, dir)
}

// printInit prints the machines of a ring, and the next steps.
func (s *streams) printInit(dir string, req ringdir.Request, res *ringdir.Result) error {
	var out strings.Builder
	verb := "The ring"
	switch {
	case req.Recover != nil:
		verb = "Recovered the ring"
	case res.Created:
		verb = "Created the ring"
	}
	fmt.Fprintf(&out, "%s %s:\n\n", verb, res.Ring.Name)
	rows := [][]string{{"MACHINE", "ADDRESS", "ZONE", "CERTIFICATE EXPIRES", "BUNDLE"}}
	for _, b := range res.Bundles {
		file := filepath.Join(dir, b.BundleFile())
		if !b.Written {
			file += " (unchanged)"
		}
		rows = append(rows, []string{b.Name, b.Address, b.Zone, b.Expires.Format(time.DateOnly), file})
	}
	if err := printTable(&out, dropEmptyColumn(rows, "ZONE")); err != nil {
		return err
	}
	adviseOnMachines(&out, dir, res)
	if res.Created {
		fmt.Fprintf(&out, "\nKeep this directory private, and back it up. It has the only copy of the CA's key.\n")
	}
	if h := res.Ring.Retention; h != nil {
		fmt.Fprintf(&out, "\nThe ring keeps %s and %s. -keep and -keep-days change that.\n",
			count(h.Keep, "hourly snapshot"), count(h.KeepDays, "daily one"))
	}
	if req.Recover != nil {
		out.WriteString(recoveredAdvice)
	}
	if req.RotateBackupKey {
		out.WriteString(rotatedAdvice)
	}
	if res.BackupKeyFits {
		fmt.Fprintf(&out, "\nOnly %s decrypts the snapshots in %s. Keep a copy in a safe place.\n",
			filepath.Join(dir, ringdir.BackupKeyFile), res.Ring.Bucket)
	}
	fmt.Fprintf(&out, "\n%s\n", s.makeDefaultRing(dir))
	_, err := io.WriteString(s.stdout, out.String())
	for _, warning := range res.Warnings {
		fmt.Fprintln(s.stderr, "warning:", printable.Line(warning))
	}
	return err
}

// minTolerantRing is the size from which a ring survives a failure.
const minTolerantRing = 3

// adviseOnMachines says what remains to be done on the machines.
func adviseOnMachines(out io.Writer, dir string, res *ringdir.Result) {
	const setup = "    sudo chord-plugin setup %s\n"
	switch {
	case len(res.Moved) > 0:
		fmt.Fprintf(out, "\nInstall the bundle of each machine with a new address, and restart its agent, which keeps its data.\n"+
			"Then install the others' bundles too, so that they find it after a restart.\n\n")
		for _, m := range slices.Concat(res.Moved, res.Added) {
			fmt.Fprintf(out, setup, m.BundleFile())
		}
	case len(res.Added) > 0 && !res.Created:
		fmt.Fprintf(out, "\nCopy each new machine's bundle to it, and install it there. Once the ring has formed,\n"+
			"the other machines need theirs only if more than the list of machines has changed.\n\n")
		for _, m := range res.Added {
			fmt.Fprintf(out, setup, m.BundleFile())
		}
	default:
		fmt.Fprintf(out, "\nCopy each bundle to its machine, and install it there, as in:\n\n"+setup, res.Bundles[0].BundleFile())
	}
	for _, m := range res.Dropped {
		fmt.Fprintf(out, "\nDropping %s does not stop its member. If that still runs, run sudo chord-plugin leave there: after\n"+
			"a replacement has joined, or before one with the same name starts.\n"+
			"Its certificates, in %s, stay valid unless you revoke them.\n",
			m.Name, filepath.Join(dir, ringdir.IssuedDir, m.Name))
	}
	if len(res.Bundles) < minTolerantRing {
		fmt.Fprintf(out, "\nA ring of fewer than %d machines stops if one of them fails.\n", minTolerantRing)
	}
}

// makeDefaultRing lets commands find a ring outside its directory, and returns a sentence that says where they do.
func (s *streams) makeDefaultRing(dir string) string {
	here := "Commands such as chord-plugin status call this ring when you run them in its directory."
	link := ringdir.DefaultLink(s.environ)
	if link == "" {
		return here
	}
	isDefault, err := ringdir.MakeDefault(link, dir)
	switch {
	case err != nil:
		return fmt.Sprintf("%s\nIt could not be made your default ring: %v", here, err)
	case !isDefault:
		return fmt.Sprintf("%s\nElsewhere, they call the ring to which %s links.", here, link)
	}
	return "Commands such as chord-plugin status now call this ring."
}
