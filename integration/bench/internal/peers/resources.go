package peers

import (
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// usage is the total resource usage of a system's members since they started.
type usage struct {
	at   time.Time
	cpu  time.Duration
	disk int64 // bytes
}

func usageOf(members []member) (u usage, err error) {
	for _, m := range members {
		cpu, err := process.CPUTime(m.pid)
		if err != nil {
			return usage{}, err
		}
		disk, err := process.Allocated(m.dir)
		if err != nil {
			return usage{}, err
		}
		u.cpu += cpu
		u.disk += disk
	}
	u.at = time.Now()
	return u, nil
}

func pids(members []member) (all []int) {
	for _, m := range members {
		all = append(all, m.pid)
	}
	return all
}
