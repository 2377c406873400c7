package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// findServer returns the path of the official binary to run, or "" if the demo must build Vault with the adapter.
func findServer(name string, adapter bool) (string, error) {
	switch {
	case adapter && name != "":
		return "", errors.New("an official server has no adapter; set only one of SERVER and ADAPTER")
	case adapter:
		return "", nil
	case name != "":
		return exec.LookPath(name)
	}
	for _, name := range []string{"vault", "bao"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", nil
}

// startAgents builds and starts three agents, and prepares a server of binary on the socket of each.
func (d *demo) startAgents(ctx context.Context, binary, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, buildTimeout)
	defer cancel()
	version, err := exec.CommandContext(ctx, binary, "version").Output()
	if err != nil {
		return fmt.Errorf("%s version: %w; name a working binary with SERVER, or set ADAPTER=1", binary, err)
	}
	fmt.Fprint(d.out, "Three servers on loopback. Each uses the socket of its agent, and the agents form one ring.\n\n")
	d.printStep("server", "%s: %s", binary, strings.TrimSpace(string(version)))

	d.printStep("build", "chord-plugin")
	start := time.Now()
	agent, err := testbinary.BuildAgent(ctx, dir)
	if err != nil {
		return err
	}
	d.printStep("", "done after %s", seconds(start))

	start = time.Now()
	d.agents, err = socketring.New(cluster.Config{Binary: agent, Dir: dir, Members: 3, Patience: runTimeout})
	if err != nil {
		return err
	}
	if err := d.agents.Start(ctx); err != nil {
		return err
	}
	d.printStep("ring", "three agents have bootstrapped the ring after %s", seconds(start))
	d.Fleet, err = vaultfleet.New(vaultfleet.Config{
		Vault: binary, Dir: dir, Servers: len(d.agents.Members),
		Storage: func(i int) string { return socketring.Stanza(binary, socketring.Dir(d.agents.Members[i])) },
	})
	return err
}
