// A driver that Vault links contains a root certificate with a negative serial number, which Go 1.23 and
// later reject by default.

//go:debug x509negativeserial=1

// Command server is Vault 1.14.2, with all its commands and one extra storage backend: chord. Vault does
// not export its table of backends, so this command reaches it with go:linkname. If you build Vault from
// source, add a line to command/commands.go instead; see docs/hosts/adapter.md. The modules in noazure replace
// the two Azure plugins.
package main

import (
	"os"
	_ "unsafe" // for go:linkname

	"github.com/hashicorp/vault/command"
	"github.com/hashicorp/vault/sdk/physical"

	chordvault "github.com/chord-plugin/chord-plugin/backend/vault"
)

//go:linkname physicalBackends github.com/hashicorp/vault/command.physicalBackends
var physicalBackends map[string]physical.Factory

func main() {
	physicalBackends["chord"] = chordvault.Factory
	patchForSDK()
	os.Exit(command.Run(os.Args[1:]))
}
