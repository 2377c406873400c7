package hostsim

import (
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"
)

// These flags apply only to a build by runseeds.
var (
	only          = flag.String("scenario", "", "run only this scenario, such as socket/kills, or those of socket or adapter")
	listScenarios = flag.Bool("list-scenarios", false, "print the names of the scenarios that would run, and exit")
)

// seedRuntime makes the Go runtime deterministic, and has it call beforeLock whenever a simulated goroutine
// takes a mutex. It is nil unless runseeds has made the build.
var seedRuntime func(seed uint64, beforeLock func())

// A simulation is a scenario of the adapter or of the socket.
type simulation struct {
	name string
	// run returns the first violation.
	run func(t *testing.T, seed uint64) error
}

func (s scenario) simulation() simulation {
	return simulation{"adapter/" + s.name, func(t *testing.T, seed uint64) error { return simulate(t, s, seed) }}
}

func (s socketScenario) simulation() simulation {
	return simulation{"socket/" + s.name, func(t *testing.T, seed uint64) error { return simulateSocket(t, s, seed) }}
}

// selected returns the simulations that -scenario names.
func selected() (all []simulation) {
	for _, s := range socketScenarios {
		all = append(all, s.simulation())
	}
	for _, s := range scenarios {
		all = append(all, s.simulation())
	}
	return slices.DeleteFunc(all, func(s simulation) bool { return *only != "" && !strings.HasPrefix(s.name+"/", *only+"/") })
}

// obeyRunseeds answers -list-scenarios, and otherwise limits the process to one seed of one scenario, with a log.
func obeyRunseeds() {
	chosen := selected()
	switch {
	case len(chosen) == 0:
		fmt.Fprintf(os.Stderr, "there is no scenario %q; use adapter, socket, or a name such as socket/kills\n", *only)
		os.Exit(2)
	case *listScenarios:
		for _, s := range chosen {
			fmt.Println(s.name)
		}
		os.Exit(0)
	}
	test := "TestSeeds"
	kind, name, _ := strings.Cut(chosen[0].name, "/")
	if kind == "socket" {
		test = "TestSocketSeeds"
	}
	_ = flag.Set("test.run", "^"+test+"$/^"+name+"$") // The flag accepts any text.
	*seeds, *trace = 1, true
}

// runSeeds runs the seeds that the flags select.
func (s simulation) runSeeds(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		hint := fmt.Sprintf("\nThis run depends on Go's scheduler. For runs that replay, use make sim-hosts SEEDS=1 SEED=%d, "+
			"or search with make sim-hosts SEEDS=0 ARGS='-- -scenario %s'", seed, s.name)
		if seedRuntime != nil {
			hint = ""
			fmt.Printf("seed %d of scenario %s\n", seed, s.name)
			makeDeterministic(t, seed)
		}
		if err := s.run(t, seed); err != nil {
			t.Errorf("seed %d: %v%s", seed, err, hint)
		}
	}
}

// makeDeterministic derives all randomness from the seed. The garbage collector would reorder goroutines, and a run is
// short enough to do without it, so runseeds turns it off.
func makeDeterministic(t *testing.T, seed uint64) {
	cryptotest.SetGlobalRandom(t, seed)
	// Goroutines yield at some locks, in place of time slices. They must not sleep there, because the judges
	// recognize a local read by its taking no time.
	yieldOneIn := []int{2, 10, 100}[rand.New(rand.NewPCG(seed, 1)).IntN(3)]
	seedRuntime(seed, func() {
		if rand.N(yieldOneIn) == 0 {
			runtime.Gosched()
		}
	})
}

// transcript receives the log.
var transcript = &checksummer{}

// A checksummer prints the log, and keeps a checksum of it, of all bytes on the sockets, and of their times.
type checksummer struct {
	mu  sync.Mutex
	sum uint32
}

func (c *checksummer) Write(line []byte) (int, error) {
	c.note(line)
	return os.Stdout.Write(line)
}

func (c *checksummer) note(b []byte) {
	if !*trace {
		return
	}
	now := binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum = crc32.Update(c.sum, crc32.IEEETable, now)
	c.sum = crc32.Update(c.sum, crc32.IEEETable, b)
}

func (c *checksummer) checksum() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}
