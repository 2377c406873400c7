// Package freememory measures how much more memory this process can take before Linux kills it.
package freememory

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A hierarchy names the files of the memory controller in one version of cgroups.
type hierarchy struct {
	// controller selects the line of /proc/self/cgroup.
	controller   string
	mount        string
	limit, usage string
	// cache holds the fields of memory.stat that count the page cache, which the kernel drops before it kills.
	cache []string
}

var hierarchies = []hierarchy{
	{"", "/sys/fs/cgroup", "memory.max", "memory.current", []string{"active_file", "inactive_file"}},
	{"memory", "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", []string{"total_active_file", "total_inactive_file"}},
}

// Measure returns the bytes that are left under the tightest limit: that of the machine, of the process's cgroup, or of
// a cgroup above it. What other processes use under the same limit is not free. On other systems, known is false.
func Measure() (free uint64, known bool) { return measure(os.DirFS("/")) }

func measure(root fs.FS) (free uint64, known bool) {
	kib, known := readFields(root, "proc/meminfo")["MemAvailable:"]
	if !known {
		return 0, false
	}
	free = kib << 10
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // A kernel without cgroups has only the machine's limit.
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		for _, h := range hierarchies {
			if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), h.controller) {
				free = h.lower(free, root, fields[2])
			}
		}
	}
	return free, true
}

// lower returns the least of free and of what is left in a cgroup and in those above it. A container may see only its
// own cgroup, at the mount point, so directories that do not exist are skipped.
func (h hierarchy) lower(free uint64, root fs.FS, group string) uint64 {
	for group = path.Join("/", group); ; group = path.Dir(group) {
		dir := path.Join(".", h.mount, group)
		limit, limited := readNumber(root, path.Join(dir, h.limit))
		if limited {
			free = min(free, limit-min(limit, h.used(root, dir)))
		}
		if group == "/" {
			return free
		}
	}
}

// used returns the memory of a cgroup, without its page cache.
func (h hierarchy) used(root fs.FS, dir string) uint64 {
	used, _ := readNumber(root, path.Join(dir, h.usage))
	stat := readFields(root, path.Join(dir, "memory.stat"))
	for _, field := range h.cache {
		used -= min(used, stat[field])
	}
	return used
}

// readNumber reads a file that holds one number. It reports false for a missing file, and for the limit "max".
func readNumber(root fs.FS, name string) (uint64, bool) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, false
	}
	number, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return number, err == nil
}

// readFields reads a file whose lines begin with a name and a number. A missing file has no fields.
func readFields(root fs.FS, name string) map[string]uint64 {
	text, _ := fs.ReadFile(root, name)
	numbers := map[string]uint64{}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		number, err := strconv.ParseUint(fields[1], 10, 64)
		if err == nil {
			numbers[fields[0]] = number
		}
	}
	return numbers
}
