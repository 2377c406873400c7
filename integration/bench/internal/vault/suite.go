// Package vault implements `bench vault`. It runs package vaultbench, which
// compares real servers on the ring with servers on their own Raft storage. It
// builds Vault in its own module, unless the user supplies a server binary.
package vault

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet/vaultbench"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "vault",
	Summary: "Compare real Vault servers on Raft storage, on the adapter, and on agents",
	Setup:   setup,
}

// stanzaLine matches `key = value`.
var stanzaLine = regexp.MustCompile(`^\s*\w+\s*=\s*\S`)

func setup(flags *flag.FlagSet) suite.RunFunc {
	cfg := vaultbench.Config{WaitForVoters: true}
	flags.IntVar(&cfg.Clients, "clients", 16, "number of concurrent clients")
	flags.IntVar(&cfg.Rounds, "rounds", 5, "number of rounds")
	flags.IntVar(&cfg.Secrets, "secrets", 5000, "number of secrets")
	flags.DurationVar(&cfg.Time, "time", 5*time.Second, "duration of each measurement in a round")
	flags.DurationVar(&cfg.Delay, "delay", 0, "one-way delay between the servers (Linux only)")
	flags.StringVar(&cfg.Plugin, "bin", "", "`path` of the chord-plugin binary (default: build one)")
	flags.StringVar(&cfg.Vault, "server", "", "`path` of a Vault or OpenBao binary to measure (default: build Vault 1.14.2 with the adapter)")
	flags.StringVar(&cfg.Storages, "storages", "", "comma-separated `list` of raft, adapter, stock (Consul's API) and socket (default: the first three, or raft,stock with -server)")
	flags.StringVar(&cfg.Workloads, "workloads", "writes,reads", "comma-separated `list` of serial-writes, writes, busy-writes, reads, spread-reads, encryptions, v1-writes, certificates, serial-logins, logins and lists, or all")
	flags.Func("stanza", "extra `line` for the adapter's storage stanza, such as 'mirror_memory = 0' (repeatable)", func(line string) error {
		if !stanzaLine.MatchString(line) {
			return errors.New("must have the form key = value")
		}
		cfg.Stanza += line + "\n"
		return nil
	})
	module := flags.String("module", "integration/hosts/vault", "`directory` of the module in which Vault is built")
	return func(ctx context.Context, out io.Writer) error {
		if cfg.Clients < 1 || cfg.Rounds < 1 || cfg.Secrets < 1 || cfg.Time <= 0 {
			return suite.Usagef("-clients, -rounds, -secrets and -time must be positive")
		}
		if cfg.Delay < 0 {
			return suite.Usagef("-delay must not be negative")
		}
		if cfg.Vault != "" {
			cfg.Storages = cmp.Or(cfg.Storages, "raft,stock")
		}
		if err := cfg.Validate(); err != nil {
			return suite.Usagef("%v", err)
		}
		for _, binary := range []*string{&cfg.Vault, &cfg.Plugin} {
			if *binary == "" {
				continue
			}
			path, err := filepath.Abs(*binary)
			if err == nil {
				*binary, err = exec.LookPath(path)
			}
			if err != nil {
				return suite.Usagef("-server and -bin must be paths of executable files: %v", err)
			}
		}
		if cfg.Vault == "" || cfg.Plugin == "" {
			if _, err := os.Stat(filepath.Join(*module, "go.mod")); err != nil {
				return suite.Usagef("no Go module in %s; run from the root of the repository, or set -module", *module)
			}
		}
		cfg.Progress = out
		return suite.WithTempDir(func(dir string) error {
			cfg.Dir = dir
			return run(ctx, cfg, *module, out)
		})
	}
}

func run(ctx context.Context, cfg vaultbench.Config, module string, out io.Writer) error {
	switch {
	case cfg.Vault == "":
		fmt.Fprintln(out, "building Vault and chord-plugin (takes minutes the first time)")
		vault, plugin, err := vaultfleet.Build(ctx, module, cfg.Dir)
		if err != nil {
			return err
		}
		cfg.Vault, cfg.Plugin = vault, cmp.Or(cfg.Plugin, plugin)
	case cfg.Plugin == "":
		fmt.Fprintln(out, "building chord-plugin")
		cfg.Plugin = filepath.Join(cfg.Dir, "chord-plugin")
		if err := testbinary.Build(ctx, filepath.Join(module, "..", "..", ".."), cfg.Plugin, "./cmd/chord-plugin"); err != nil {
			return err
		}
	}
	table, err := vaultbench.Run(ctx, cfg)
	fmt.Fprint(out, "\n", table)
	return err
}
