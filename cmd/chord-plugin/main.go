// Command chord-plugin runs a node of a replicated key/value store. A host application can load it as a
// storage plugin, or it can run as a standalone agent with an HTTP API. The same binary is the CLI for that
// API.
//
// The commands are in package agent/command. This package adds what belongs to a build: its version, and the
// systemd units from the directory package.
package main

import (
	_ "embed"
	"os"

	"github.com/chord-plugin/chord-plugin/agent/command"
)

var (
	//go:embed package/chord-plugin.service
	agentUnit []byte
	//go:embed package/chord-plugin-backup.service
	backupUnit []byte
	//go:embed package/chord-plugin-standby.service
	standbyUnit []byte
)

func main() {
	command.Main(os.Args[1:], version, releaseCommit, map[string][]byte{
		"chord-plugin.service":         agentUnit,
		"chord-plugin-backup.service":  backupUnit,
		"chord-plugin-standby.service": standbyUnit,
	})
}
