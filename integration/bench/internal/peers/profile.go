package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/google/pprof/profile"
)

// profiler collects CPU profiles of members. See `make profile`.
type profiler struct{ parts []*profile.Profile }

// begin starts profiling one member of s for about d, if s supports it. The returned function waits for the
// profile.
func (p *profiler) begin(ctx context.Context, s *system, d time.Duration) (end func() error) {
	if p == nil || s.profileAddr == "" {
		return func() error { return nil }
	}
	var part *profile.Profile
	fetched := make(chan error, 1)
	go func() {
		response, err := request(ctx, http.MethodGet, s.profileAddr, fmt.Sprintf("/debug/pprof/profile?seconds=%d", max(d/time.Second, 1)), nil)
		if err == nil {
			part, err = profile.ParseData(response)
		}
		fetched <- err
	}()
	return func() error {
		if err := <-fetched; err != nil {
			return fmt.Errorf("profile a member: %w", err)
		}
		p.parts = append(p.parts, part)
		return nil
	}
}

// write merges the profiles into a file. It keeps function names and line numbers, and strips all paths.
func (p *profiler) write(path string) error {
	if len(p.parts) == 0 {
		return errors.New("no profile was collected; include ring-http or ring-plugin in -systems")
	}
	for _, part := range p.parts {
		part.Mapping = nil
		for _, l := range part.Location {
			l.Mapping, l.Address = nil, 0
		}
		for _, f := range part.Function {
			f.Filename = ""
		}
	}
	all, err := profile.Merge(p.parts)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := all.Write(&b); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}
