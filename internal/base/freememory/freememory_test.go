package freememory

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestTightestLimitCounts(t *testing.T) {
	const machine = 100 << 10
	for name, c := range map[string]struct {
		files map[string]string
		free  uint64
	}{
		"no cgroups": {nil, machine},
		"no limit": {map[string]string{
			"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n", "sys/fs/cgroup/memory.current": "700\n",
		}, machine},
		"a container, whose page cache is free": {map[string]string{
			"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1000\n", "sys/fs/cgroup/memory.current": "700\n",
			"sys/fs/cgroup/memory.stat": "anon 400\nfile 300\nshmem 50\ninactive_file 200\nactive_file 50\n",
		}, 550},
		"a service in a slice with less room": {map[string]string{
			"proc/self/cgroup":                 "0::/a.slice/b.service\n",
			"sys/fs/cgroup/a.slice/memory.max": "5000\n", "sys/fs/cgroup/a.slice/memory.current": "4900\n",
			"sys/fs/cgroup/a.slice/b.service/memory.max": "1000\n", "sys/fs/cgroup/a.slice/b.service/memory.current": "100\n",
		}, 100},
		"above the limit": {map[string]string{
			"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1000\n", "sys/fs/cgroup/memory.current": "1001\n",
		}, 0},
		"version 1, in a container that sees only its own cgroup": {map[string]string{
			"proc/self/cgroup":                           "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "1000\n", "sys/fs/cgroup/memory/memory.usage_in_bytes": "700\n",
			"sys/fs/cgroup/memory/memory.stat": "inactive_file 1\ntotal_inactive_file 100\n",
		}, 400},
		"version 1 without a limit": {map[string]string{
			"proc/self/cgroup": "4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, machine},
	} {
		root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:  900 kB\nMemAvailable:  100 kB\n")}}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		free, known := measure(root)
		require.True(t, known, name)
		require.Equal(t, c.free, free, name)
	}
}

func TestUnknownWithoutProc(t *testing.T) {
	_, known := measure(fstest.MapFS{})
	require.False(t, known)
}
