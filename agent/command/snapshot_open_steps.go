package command

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/command/internal/throwaway"
)

// openUsage is formatted with the throw-away server's client, the server's program, and the flag for the namespace.
// With kv get, -field=data would select a field of the secret if that had this name.
// On a mount of kv version 2, the second read returns no data. Without "// empty", kv put would store that as a new version.
const openUsage = `Copy a secret of kv version 2 to the real server with:

    %[1]s read%[3]s -format=json -field=data MOUNT/data/NAME | %[2]s kv put%[3]s MOUNT/NAME -

For kv version 1, use the following. Before version 1.7, jq rounds JSON numbers that have more than 15 digits.

    %[1]s read%[3]s -format=json MOUNT/NAME | jq '.data // empty' | %[2]s kv put%[3]s MOUNT/NAME -

`

// openSteps are the commands with which the operator gets a secret from a throw-away server.
type openSteps struct {
	program, address string
	sealed           bool
	namespaces       []throwaway.Namespace
}

func (s openSteps) print(w io.Writer) {
	if s.sealed {
		fmt.Fprintf(w, "Unseal it with today's keys:\n\n    %s operator unseal\n\n", s.client())
	}
	names, flag := s.placeholders(), ""
	if len(names) > 0 {
		path := strings.Join(names, "/")
		flag = " -namespace=" + path
		fmt.Fprintf(w, "The mount is in a namespace. Replace %s with its path.\n", path)
	}
	for i, namespace := range s.namespaces {
		if namespace.HasOwnSeal {
			parent := cmp.Or(strings.Join(names[:i], "/"), "/") // BAO_NAMESPACE may be set.
			fmt.Fprintf(w, "%s has its own seal. Unseal it with its keys, and a token that may seal and unseal it:\n\n", names[i])
			fmt.Fprintf(w, "    %s namespace unseal -namespace=%s %s\n\n", s.client(), parent, names[i])
		}
	}
	fmt.Fprintf(w, openUsage, s.client(), s.program, flag)
}

// placeholders returns a word for the name of each namespace.
func (s openSteps) placeholders() (names []string) {
	if len(s.namespaces) == 1 {
		return []string{"NAMESPACE"}
	}
	for i := range s.namespaces {
		names = append(names, fmt.Sprintf("NS%d", i+1))
	}
	return names
}

// client returns the beginning of a command line that talks to the throw-away server. The address is in a variable,
// because it has a secret, and ps shows the arguments of a process to every user.
func (s openSteps) client() string {
	variable := "VAULT_ADDR"
	if throwaway.IsOpenBao(s.program) {
		variable = "BAO_ADDR" // OpenBao reads both, and prefers this one.
	}
	return variable + "=" + s.address + " " + s.program
}
