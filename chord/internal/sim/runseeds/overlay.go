package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// goRelease is the release of Go against which the edits were checked.
const goRelease = "go1.27"

// An edit replaces every occurrence of a text in a file of Go's library.
type edit struct{ file, old, new string }

var edits = []edit{
	// Every random choice in the bubble comes from the seed: map order, select, and timers that are due together.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{1})"},
	{"runtime/rand.go", "func rand() uint64 {", "func rand() uint64 { if Simulated() { return simRand() }"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"},
	// A timer draws its rank when it is set, because a select starts its timers in the order of their addresses.
	{"runtime/time.go", "t.rand = cheaprand()", ""},
	{"runtime/time.go", "pending := t.when > 0\n\tt.when = when", "pending := t.when > 0; t.when = when; if t.isFake { t.rand = uint32(simRand()) }"},
	// Real time decides nothing: there are no time slices, the runtime's own goroutines do not reorder those
	// of the bubble, and mutexes starve by the virtual clock.
	{"runtime/proc.go", "if pp.schedtick%61 == 0", "if !simOn && pp.schedtick%61 == 0"},
	{"runtime/proc.go", "func retake(now int64) uint32 {", "func retake(now int64) uint32 { if simOn { return 0 }"},
	{"runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "func runqput(pp *p, gp *g, next bool) { next = next && gp.bubble != nil"},
	{"runtime/proc.go", "if preempted && sched.gcwaiting.Load() {", "if gp.bubble != nil && !preempted { runqput(pp, gp, false) } else if preempted && sched.gcwaiting.Load() {"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "func internal_sync_nanotime() int64 { if Simulated() { return getg().bubble.now }"},
	// A full run queue overflows into the global one, where the runtime's own goroutines wait by real time.
	// A hundred concurrent calls fill the usual 256 slots.
	{"runtime/runtime2.go", "[256]guintptr", "[2048]guintptr"},
	{"runtime/proc.go", "[256]guintptr", "[2048]guintptr"},
	// Nor do addresses: all pointers hash alike, and so do interfaces, such as the children of a context. A
	// table of such keys cannot be split, so tables grow larger.
	{"internal/runtime/maps/map.go", "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/runtime.go", "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/runtime_fast64.go", "if memHashAESImplemented &&", "if simHashesAlike(typ) { hash = m.seed } else if memHashAESImplemented &&"},
	{"internal/runtime/maps/table.go", "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/table.go", "const maxTableCapacity = 1024", "const maxTableCapacity = 8192"},
	// A run is short, so page faults and growing stacks would take much of its time.
	{"runtime/stack.go", "var startingStackSize uint32 = fixedStack", "var startingStackSize uint32 = 16 << 10"},
	{"runtime/stack.go", "if debug.adaptivestackstart == 0 {", "if true {"},
	{"runtime/proc.go", "newg = malg(stackMin)", "newg = malg(int32(startingStackSize))"},
	{"runtime/mem_linux.go", "if debug.disablethp != 0 {", "sysHugePageOS(v, n); if debug.disablethp != 0 {"},
	// In place of time slices, the simulation preempts goroutines at locks.
	{"sync/mutex.go", "func (m *Mutex) Lock() {", "func (m *Mutex) Lock() { if BeforeLock != nil { BeforeLock() }"},
}

// additions are appended to files that have edits.
var additions = map[string]string{
	"sync/mutex.go": "var BeforeLock func()\n",
	"internal/runtime/maps/map.go": `
func simHashesAlike(typ *abi.MapType) bool {
	k := typ.Key.Kind()
	return k == abi.Pointer || k == abi.Chan || k == abi.Interface
}

func simHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if simHashesAlike(typ) {
		return seed
	}
	return typ.Hasher(key, seed)
}
`,
	// Pebble holds a mutex across a sync. If waiting for it stopped the clock, no sync could take time.
	"runtime/rand.go": `
var simOn bool
var simState uint64

func Simulate(seed uint64) {
	simOn, simState = true, seed*0x2545f4914f6cdd1d
	isIdleInSynctest[waitReasonSyncMutexLock] = true
	isIdleInSynctest[waitReasonSyncRWMutexLock] = true
	isIdleInSynctest[waitReasonSyncRWMutexRLock] = true
}

//go:nosplit
func Simulated() bool { g := getg(); return simOn && g.bubble != nil && g != g.m.g0 && g != g.bubble.root }

//go:nosplit
func simRand() uint64 {
	simState += 0x9e3779b97f4a7c15
	z := (simState ^ simState>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
`,
}

// bridge follows the package clause in the only file of a simulation that names the additions, so that the others
// compile with stock Go.
const bridge = `

import (
	"runtime"
	"sync"
)

func init() {
	seedRuntime = func(seed uint64, beforeLock func()) {
		runtime.Simulate(seed)
		sync.BeforeLock = func() {
			if runtime.Simulated() {
				beforeLock()
			}
		}
	}
}
`

// editLibrary returns the edited files of the given Go installation, by path. It only reads the installation.
func editLibrary(version, root string) (map[string]string, error) {
	misfit := func(why string) error {
		return fmt.Errorf("the simulation edits the runtime of %s, but %s; run make with GO=/path/to/%[1]s/bin/go, or adapt chord/internal/sim/runseeds/overlay.go", goRelease, why)
	}
	if !strings.HasPrefix(version, goRelease+".") {
		return nil, misfit("this is " + version)
	}
	files := map[string]string{}
	for _, e := range edits {
		path := filepath.Join(root, "src", e.file)
		if files[path] == "" {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, misfit(err.Error())
			}
			files[path] = string(text) + additions[e.file]
		}
		original := strings.TrimSuffix(files[path], additions[e.file])
		if !strings.Contains(original, e.old) {
			return nil, misfit(fmt.Sprintf("%s of %s lacks %q", e.file, version, e.old))
		}
		files[path] = strings.ReplaceAll(original, e.old, e.new) + additions[e.file]
	}
	return files, nil
}

// overlayIndex is the file that lists the replaced files.
const overlayIndex = "overlay.json"

// writeOverlay writes an overlay for `go test` into dir.
func writeOverlay(goTool, dir string, sim simulation) error {
	out, err := exec.Command(goTool, "env", "-json", "GOVERSION", "GOROOT", "GOMODCACHE").Output()
	var env struct{ GOVERSION, GOROOT, GOMODCACHE string }
	if err == nil {
		err = json.Unmarshal(out, &env)
	}
	if err != nil {
		return fmt.Errorf("%s env: %w", goTool, err)
	}
	if strings.HasPrefix(env.GOROOT, env.GOMODCACHE) {
		return fmt.Errorf("the go command has downloaded %s into its module cache, which no overlay may change; install %s itself", env.GOVERSION, goRelease)
	}
	files, err := editLibrary(env.GOVERSION, env.GOROOT)
	if err != nil {
		return err
	}
	edited, err := sim.edit()
	if err != nil {
		return err
	}
	maps.Copy(files, edited)
	files[filepath.Join(sim.dir, "bridge_test.go")] = "package " + sim.name() + bridge
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, filepath.Base(filepath.Dir(path))+"-"+filepath.Base(path)+".overlay")
		if err := os.WriteFile(replace[path], []byte(text), 0o644); err != nil {
			return err
		}
	}
	index, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, overlayIndex), index, 0o644)
}
