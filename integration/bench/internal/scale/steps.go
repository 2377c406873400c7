package scale

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// stepTimeout bounds a member's startup, its anti-entropy, and each list.
	stepTimeout = 30 * time.Minute
	// keySize is the length of each key in bytes.
	keySize       = 64
	keysPerFolder = 1_000
	prefix        = "scale/"
	// valueStride is the offset between the values of consecutive keys within
	// the buffer of random bytes.
	valueStride = 7919
	// listRounds is how many times the keys are listed. The median is reported.
	listRounds = 5
)

// runSteps fills the ring with r.keys keys and records all measurements in r.
func (b *bench) runSteps(ctx context.Context, ring *suite.Ring, r *result, progress io.Writer) error {
	for _, step := range []struct {
		name string
		run  func(context.Context, *suite.Ring, *result) error
	}{
		{"restore", b.restore}, {"restart a member", b.restart}, {"anti-entropy", b.awaitAntiEntropy}, {"idle", b.idle}, {"list", b.list},
	} {
		fmt.Fprintf(progress, "%d keys: %s\n", r.keys, step.name)
		if err := step.run(ctx, ring, r); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

func (b *bench) restore(ctx context.Context, ring *suite.Ring, r *result) error {
	noise := make([]byte, 1<<20+b.valueSize) // random, so that values do not compress
	rand.NewChaCha8([32]byte{}).Read(noise)  // never fails
	keys := load.Made{Count: r.keys, Key: keyOf, Value: func(i int) []byte {
		offset := i * valueStride % (1 << 20)
		return noise[offset : offset+b.valueSize]
	}}
	start := time.Now()
	err := keys.Restore(ctx, ring.Clients[0])
	r.restore = time.Since(start)
	return err
}

func keyOf(i int) string {
	return fmt.Sprintf("%s%06d/%0*d", prefix, i/keysPerFolder, keySize-len(prefix)-len("000000/"), i)
}

// restart stops the last member and times its startup.
func (b *bench) restart(ctx context.Context, ring *suite.Ring, r *result) error {
	last := ring.Members[b.members-1]
	if err := last.Stop(); err != nil {
		return err
	}
	start := time.Now()
	err := last.Restart(ctx)
	r.restart = time.Since(start)
	return err
}

// awaitAntiEntropy waits until the restarted member has compared all its keys
// with the other members.
func (b *bench) awaitAntiEntropy(ctx context.Context, ring *suite.Ring, r *result) error {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := process.Wait(ctx, "anti-entropy to finish", func(ctx context.Context) error {
		s, err := ring.Members[b.members-1].Status(ctx)
		if err == nil && b.members > 1 && (s.Repair == nil || s.Repair.LastSeconds < 0 || len(s.Repair.Behind) > 0) {
			err = fmt.Errorf("repair status is %+v", s.Repair)
		}
		return err
	})
	r.antiEntropy = time.Since(start)
	return err
}

// idle measures the members while they get no requests.
func (b *bench) idle(ctx context.Context, ring *suite.Ring, r *result) error {
	start := time.Now()
	cpu, err := ring.CPUDuring(func() { measure.Sleep(ctx, b.idleTime) })
	r.idleCPU = float64(cpu) / float64(time.Since(start)) / float64(b.members)
	for _, m := range ring.Members {
		memory, memoryErr := process.Memory(m.PID())
		disk, diskErr := process.Allocated(m.DataDir)
		err = errors.Join(err, memoryErr, diskErr)
		r.idleMemory, r.disk = max(r.idleMemory, memory), max(r.disk, disk)
	}
	return errors.Join(err, ctx.Err())
}

// list times the listing of all keys in one request, and checks their number.
func (b *bench) list(ctx context.Context, ring *suite.Ring, r *result) error {
	server := ring.Members[0]
	before, err := process.Memory(server.PID())
	if err != nil {
		return err
	}
	ringPeak, serverPeak := process.Peak(ring.PIDs()...), process.Peak(server.PID())
	lists, err := measure.Load{Clients: 1, Count: listRounds}.Run(ctx, func(ctx context.Context, _, _ int) error {
		n, err := countKeys(ctx, "http://"+server.HTTPAddr+"/v1/kv/"+prefix+"?keys")
		if err == nil && n != r.keys {
			err = fmt.Errorf("listed %d keys, want %d", n, r.keys)
		}
		return err
	})
	peak, ringErr := ringPeak()
	after, serverErr := serverPeak()
	if err := errors.Join(err, ringErr, serverErr); err != nil {
		return err
	}
	r.list, r.listMemory, r.listGrowth = lists.Latency.Percentile(50), peak, after-before
	return nil
}

// countKeys counts the JSON strings in a response without keeping it in memory.
func countKeys(ctx context.Context, url string) (n int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	req.Header.Set("X-Chord-Timeout", stepTimeout.String())
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, res.Body.Close()) }()
	if res.StatusCode != http.StatusOK {
		text, err := io.ReadAll(io.LimitReader(res.Body, 1<<10))
		return 0, errors.Join(fmt.Errorf("%s: %s", res.Status, text), err)
	}
	quotes := 0
	buf := make([]byte, 64<<10)
	for {
		got, err := res.Body.Read(buf)
		quotes += bytes.Count(buf[:got], []byte(`"`))
		if err == io.EOF {
			return quotes / 2, nil
		}
		if err != nil {
			return 0, err
		}
	}
}
