//go:build nodesim

package nodesim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/salvage"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// judgeSalvage ends the ring with a blackout during writes, and salvages the disks of a bare majority. That counts as
// one more read of each folder, unless salvage has a doubt about one of its keys.
func (c *callers) judgeSalvage() {
	members, minorities := c.members(), c.minorities()
	lost := pick(minorities...)
	reconnect := c.isolate(meshPort, pick(minorities...)...)
	defer reconnect()

	c.healthy = nil
	r := newRegisters(c, "z")
	var writers crew
	writers.loop(6, 10*(c.far+c.sync), func() {
		r.weight++
		r.step(c.machines, r.weight/accessesPerFolder, pick(coldWrites...))
	})
	time.Sleep(rand.N(200 * (c.far + c.sync)))
	together(c.running(), func(m *machine) { m.proc.powerOff() })
	writers.stop()

	values, doubts, err := salvageDisks(slices.DeleteFunc(members, func(m *machine) bool { return slices.Contains(lost, m) }))
	if err != nil {
		c.failf("safety", "salvage without %v: %v", lost, err)
	}
	c.logf("SALVAGE without %v has %d keys, and doubts about %q", lost, len(values), doubts)
	for _, workload := range []*registers{r, c.cold} {
		if workload != nil {
			workload.addSalvaged(values, doubts)
			workload.check()
		}
	}
}

func (r *registers) addSalvaged(values map[string]int, doubts string) {
	for _, folder := range slices.Sorted(maps.Keys(r.folders)) {
		prefix := fmt.Sprintf("%s/%d/", r.root, folder)
		if strings.Contains(doubts, `"`+prefix) {
			continue
		}
		a := &access{name: "salvage", wrote: [3]int{untouched, untouched, untouched}}
		for i := range a.saw {
			a.saw[i] = values[fmt.Sprint(prefix, i)]
		}
		now := int64(r.now())
		r.folders[folder] = append(r.folders[folder], porcupine.Operation{Input: a, Call: now + 1, Return: now + 2})
	}
}

// salvageDisks returns the first number of each value that salvage finds, and the subjects of its doubts.
func salvageDisks(machines []*machine) (values map[string]int, doubts string, err error) {
	root, err := os.MkdirTemp("", fmt.Sprint("nodesim-", os.Getpid())) // salvage reads only real files
	if err != nil {
		return nil, "", err
	}
	defer os.RemoveAll(root)
	var paths []string
	for _, m := range machines {
		path := filepath.Join(root, m.name)
		if _, err := vfs.Clone(m.disk.files, vfs.Default, dataDir, path); err != nil {
			return nil, "", err
		}
		paths = append(paths, path)
	}

	var file bytes.Buffer
	err = salvage.Write(context.Background(), &file, paths, "nodesim", func(f salvage.Finding) {
		if f.Doubt {
			doubts += f.Subject + "; "
		}
	})
	if err != nil {
		return nil, "", err
	}
	values = map[string]int{}
	_, err = snapfile.Read(&file, func(*snapfile.Info) error { return nil }, func(e *jsonl.Entry) error {
		values[e.Key] = number(&backend.Entry{Value: e.Value})
		return nil
	})
	return values, doubts, err
}
