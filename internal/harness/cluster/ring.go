package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// ringPollInterval is longer than the default poll interval because WaitRing queries every member.
const ringPollInterval = 100 * time.Millisecond

// Ring returns the member's view of the ring.
func (m *Member) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	api, err := m.sharedClient()
	if err != nil {
		return nil, err
	}
	return api.Ring(ctx)
}

// Locate returns a key's owners and their copies of it.
func (m *Member) Locate(ctx context.Context, key string) (*ringadmin.Location, error) {
	api, err := m.sharedClient()
	if err != nil {
		return nil, err
	}
	return api.Locate(ctx, key)
}

// Remove asks the member to remove other members from the ring.
func (m *Member) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	api, err := m.sharedClient()
	if err != nil {
		return nil, err
	}
	return api.Remove(ctx, req)
}

// Leave makes the member leave the ring, and waits until its process has exited with status 0.
func (m *Member) Leave(ctx context.Context) error {
	if !m.Running() {
		return fmt.Errorf("member %q cannot leave: not running", m.Name)
	}
	api, err := m.sharedClient()
	if err != nil {
		return err
	}
	m.log.Notef("leave")
	m.leaves++
	m.exiting = true
	if err := api.Leave(ctx); err != nil {
		return fmt.Errorf("member %q failed to leave: %w", m.Name, err)
	}
	if err := m.process.Await(stopTimeout); err != nil {
		return fmt.Errorf("member %q left the ring: %w", m.Name, err)
	}
	if m.process.Err() != nil {
		return fmt.Errorf("member %q left the ring, but process %d did not exit cleanly: %w", m.Name, m.PID(), m.process.Err())
	}
	return nil
}

// Verify has the member compare the copies of all keys, and returns the combined pages.
func (m *Member) Verify(ctx context.Context, repair bool) (*ringadmin.VerifyPage, error) {
	api, err := m.sharedClient()
	if err != nil {
		return nil, err
	}
	all := &ringadmin.VerifyPage{}
	for q := (ringadmin.VerifyQuery{Repair: repair}); ; {
		page, err := api.Verify(ctx, q)
		if err != nil {
			return nil, err
		}
		all.Keys += page.Keys
		all.Repaired += page.Repaired
		all.Problems = append(all.Problems, page.Problems...)
		for _, name := range page.Silent {
			if !slices.Contains(all.Silent, name) {
				all.Silent = append(all.Silent, name)
			}
		}
		if !page.More {
			return all, nil
		}
		q.After = page.Next
	}
}

// WaitRing waits until all of members use the same final configuration. That configuration must contain all
// of members, may contain any of optional, and contains nothing else. Only members are queried.
func WaitRing(ctx context.Context, members, optional []*Member) (*ringadmin.Ring, error) {
	var ring *ringadmin.Ring
	err := process.WaitEvery(ctx, ringPollInterval, fmt.Sprintf("the final ring of %s", names(members)), func(ctx context.Context) error {
		ring = nil
		for _, m := range members {
			if !m.Running() {
				return fmt.Errorf("%s is not running", m.Name)
			}
			r, err := m.Ring(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			if err := checkFinalRing(r, members, optional); err != nil {
				return fmt.Errorf("%s is at epoch %d: %w", m.Name, r.Epoch, err)
			}
			// The name in the ring may belong to an earlier identity of this member.
			status, err := m.Status(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			if !slices.ContainsFunc(r.Members, func(o ringadmin.RingMember) bool { return o.ID == status.ID }) {
				return fmt.Errorf("%s is at epoch %d, which lists it under another ID; %s", m.Name, r.Epoch, r.Change)
			}
			m.served = m.served || status.State == "serving"
			if ring != nil && ring.Epoch != r.Epoch {
				return fmt.Errorf("%s is at epoch %d, but %s is at epoch %d", members[0].Name, ring.Epoch, m.Name, r.Epoch)
			}
			ring = r
		}
		return nil
	})
	return ring, err
}

// checkFinalRing returns an error unless r is a final configuration of the expected members.
func checkFinalRing(r *ringadmin.Ring, members, optional []*Member) error {
	if r.Joint {
		return fmt.Errorf("the configuration is joint: %s", r.Change)
	}
	in := map[string]bool{}
	for _, m := range r.Members {
		in[m.Name] = true
	}
	for _, m := range members {
		if !in[m.Name] {
			return fmt.Errorf("%s is not a member; %s", m.Name, r.Change)
		}
		delete(in, m.Name)
	}
	for _, m := range optional {
		delete(in, m.Name)
	}
	for name := range in {
		return fmt.Errorf("%s is still a member; %s", name, r.Change)
	}
	return nil
}

func names(members []*Member) string {
	var s []string
	for _, m := range members {
		s = append(s, m.Name)
	}
	return strings.Join(s, ", ")
}
