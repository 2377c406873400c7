package ringtest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

// LinkDelay is the default one-way delay between nodes in virtual time.
const LinkDelay = virtual.LinkDelay

// These run a ring in virtual time; see package virtual.
var (
	Virtual    = virtual.Test
	RunVirtual = virtual.Run
	Network    = virtual.Network
	SetRoute   = virtual.SetRoute
)

// LoopbackAddr returns a random loopback address on systems that have more than one. Nodes keep contacting
// peers that were closed, and would otherwise reach the nodes of another test.
func LoopbackAddr() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1:0"
	}
	return fmt.Sprintf("127.%d.%d.%d:0", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

// Logger returns a logger at the level that CHORD_TEST_LOG names. By default it logs only errors.
func Logger(name string) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.LevelFromString(cmp.Or(os.Getenv("CHORD_TEST_LOG"), "error"))})
}

// Keys returns n keys with a prefix, in byte order.
func Keys(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s%05d", prefix, i)
	}
	return keys
}

// Member returns a member that does not run. Higher numbers have higher IDs.
func Member(i int) ring.Member {
	var b [48]byte
	b[0], b[47] = byte(i+1), 1
	id, err := ring.IDFromBytes(b[:])
	if err != nil {
		panic(err)
	}
	return ring.Member{ID: id, Name: fmt.Sprintf("v%d", i), Addr: "127.0.0.1:1", Tokens: 1}
}

// Configuration returns the first configuration of a new ring whose members are Member(i) for each number.
func Configuration(numbers ...int) *ring.Configuration {
	c := &ring.Configuration{RingID: ring.RingID(fmt.Sprintf("%032x", rand.Uint64())), Epoch: 1, Level: ring.Level}
	c.New.Replicas = 3
	for _, i := range numbers {
		c.New.Members = append(c.New.Members, Member(i))
	}
	return c
}
