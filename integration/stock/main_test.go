//go:build stock

package stock

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

var server = flag.String("server", "vault", "name or absolute path of the Vault or OpenBao binary")

var (
	// serverBinary and agentBinary are the binaries under test.
	serverBinary, agentBinary string
	// product is "Vault" or "OpenBao".
	product string
	// storage is the documented storage of that product.
	storage socketring.Storage
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := findServer(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	built := func(dir string) { agentBinary = filepath.Join(dir, "chord-plugin") }
	testbinary.Main(m, "../..", built, "./cmd/chord-plugin")
}

func findServer() (err error) {
	if serverBinary, err = exec.LookPath(*server); err != nil {
		return fmt.Errorf("%w; run make stock-test, or name the binary with -server", err)
	}
	version, err := exec.Command(serverBinary, "version").Output()
	if err != nil {
		return fmt.Errorf("%s version: %w", serverBinary, err)
	}
	fmt.Printf("testing %s", version)
	product, _, _ = strings.Cut(string(version), " ")
	storage = socketring.StorageOf(serverBinary)
	return nil
}
