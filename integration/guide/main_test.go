//go:build guide

package guide

import (
	"flag"
	"os"
	"testing"
)

var (
	serving  = flag.Bool("serve", false, "run as the server in the lab")
	inGuest  = flag.Bool("guest", false, "run the lab in a guest under qemu, instead of in namespaces")
	images   = flag.String("images", "", "absolute path of the directory with the files of testdata/image")
	packages = flag.String("packages", "", "absolute path of the directory with the files of cmd/chord-plugin/package/build")
	released = flag.String("released", "", "absolute path of the same directory for version 0.7.0")
	vault    = flag.String("vault", "vault", "name or absolute path of a static Vault binary")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *serving {
		serve()
		return
	}
	os.Exit(m.Run())
}
