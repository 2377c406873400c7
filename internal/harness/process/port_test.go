package process

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// go test runs the tests of several packages at once. None may get the address of another's member that has yet to
// start, or that is down.
func TestFreeAddrIsReservedAgainstOtherProcesses(t *testing.T) {
	const childVariable = "PROCESS_TEST_PRINT_ADDRS"
	const count = 500
	addrs, err := FreeAddrs(count)
	require.NoError(t, err)
	if os.Getenv(childVariable) != "" {
		fmt.Println(strings.Join(addrs, " "))
		return
	}

	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childVariable+"=1")
	out, err := child.Output()
	require.NoError(t, err, "%s", out)
	line, _, _ := strings.Cut(string(out), "\n")
	addrs = append(addrs, strings.Fields(line)...)
	require.Len(t, addrs, 2*count)

	seen := map[string]bool{}
	for _, addr := range addrs {
		require.False(t, seen[addr], "%s was returned twice", addr)
		seen[addr] = true
	}
}
