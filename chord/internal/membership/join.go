package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

// joinRetryInterval is how often a node repeats its request to join.
const joinRetryInterval = time.Second

// ChangeRequest asks a member to add the sender to the ring, to remove other members, or to proceed with a
// change that waits for the operator. The reply is empty, or says why the sender's join waits.
type ChangeRequest struct {
	Join   []byte   // a ring.Member, as JSON
	Remove [][]byte // member IDs
	// Clock is the joining node's wall clock as a timestamp, or 0 if its version does not send it.
	Clock uint64
	// Level is the highest ring level that the joining node supports.
	Level int
	// Confirm is the ID of a change that the operator has confirmed.
	Confirm string `codec:",omitempty"`
}

// onChangeRing validates and queues a request. The change itself begins asynchronously.
func (r *Reconfigurer) onChangeRing(req *ChangeRequest) error {
	st := r.core.State()
	if st == nil || !st.Member {
		return fmt.Errorf("%q is not a member", r.core.Name)
	}
	conf := st.Placement.Configuration()
	var m ring.Member
	if len(req.Join) > 0 {
		if err := json.Unmarshal(req.Join, &m); err != nil {
			return err
		}
		if err := cmp.Or(checkLevel(conf, req.Level), r.checkJoinName(conf, m), reconfig.CheckJoinZone(&conf.New, m), r.checkJoinClock(m.Name, req.Clock)); err != nil {
			return err
		}
	}
	var drop []ring.ID
	for _, b := range req.Remove {
		id, err := ring.IDFromBytes(b)
		if err != nil {
			return err
		}
		drop = append(drop, id)
	}
	if len(req.Join) > 0 {
		if err := r.driver.Join(time.Now(), m, req.Level); err != nil {
			return err
		}
	}
	if len(drop) > 0 {
		if err := r.driver.Remove(drop); err != nil {
			return err
		}
	}
	if req.Confirm != "" {
		if err := r.driver.Confirm(req.Confirm); err != nil {
			return err
		}
	}
	r.wake()
	return nil
}

// whyJoinWaits returns the reason why the join in req waits for the operator, or "" if it does not.
func (r *Reconfigurer) whyJoinWaits(req *ChangeRequest) string {
	var m ring.Member
	if u := r.driver.Unconfirmed(); u != nil && json.Unmarshal(req.Join, &m) == nil && slices.Contains(u.Joins, m) {
		return u.Error()
	}
	return ""
}

// checkJoinName returns an error if m cannot join because an existing member has its name.
func (r *Reconfigurer) checkJoinName(conf *ring.Configuration, m ring.Member) error {
	for _, existing := range conf.New.Members {
		if existing.Name != m.Name || existing.ID == m.ID {
			continue
		}
		if r.core.Peers.Alive(existing.ID.Node()) || existing.ID == r.core.ID {
			return fmt.Errorf("the name %q belongs to a live member; give this node another name or, if it replaces that member, wait until that member is declared dead", m.Name)
		}
		if r.opts.ReapAfter < 0 {
			return fmt.Errorf("the name %q belongs to a member that is down, and dead_member_reap_after is off; remove that member first: chord-plugin remove %s", m.Name, shell.Operands(m.Name))
		}
	}
	return nil
}

// checkJoinClock returns an error if a joining node's clock is too far from this node's. As an owner it
// would reject the others' writes, or they would reject its writes.
func (r *Reconfigurer) checkJoinClock(name string, clock uint64) error {
	if clock == 0 {
		return nil
	}
	skew := r.core.Wall().Sub(register.TimeOf(clock))
	if skew.Abs() <= r.core.MaxClockDrift {
		return nil
	}
	side := "behind"
	if skew < 0 {
		side = "ahead of"
	}
	return fmt.Errorf("the clock of %q is %v %s the clock of %q, and max_clock_drift allows %v; synchronize the clocks", name, skew.Abs().Round(time.Second), side, r.core.Name, r.core.MaxClockDrift)
}

// wrongZoneError means that this node cannot join until it is restarted with another zone setting.
type wrongZoneError struct{ error }

// requestJoin asks a member to add this node to the ring, at most once per joinRetryInterval.
func (r *Reconfigurer) requestJoin(conf *ring.Configuration) error {
	r.mu.Lock()
	due := time.Since(r.lastJoinRequest) >= joinRetryInterval
	if due {
		r.lastJoinRequest = time.Now()
	}
	stuck := r.waitReason
	r.mu.Unlock()
	if !due {
		if stuck != "" {
			return fmt.Errorf("%s", stuck)
		}
		return nil
	}
	if err := reconfig.CheckJoinZone(&conf.New, r.Self()); err != nil {
		return wrongZoneError{err}
	}
	self, err := json.Marshal(r.Self())
	if err != nil {
		return err
	}
	req := &ChangeRequest{Join: self, Clock: register.Timestamp(r.core.Wall()), Level: r.core.Level}
	waits, err := r.sendChange(conf, req)
	if err != nil || waits == "" {
		return err
	}
	// Tell every member, so that each of them reports the waiting join and can take the confirmation.
	core.CallEach(r.core.Context(), conf.Nodes(), progressTimeout, func(ctx context.Context, member ring.Node) (struct{}, error) {
		return struct{}{}, r.core.Mesh.Call(ctx, member, core.CallChangeRing, req, nil)
	})
	return errors.New(waits)
}

// requestChange sends req to each live member in turn until one accepts it.
func (r *Reconfigurer) requestChange(conf *ring.Configuration, req *ChangeRequest) error {
	_, err := r.sendChange(conf, req)
	return err
}

// sendChange is requestChange that also returns the member's reply.
func (r *Reconfigurer) sendChange(conf *ring.Configuration, req *ChangeRequest) (waits string, err error) {
	err = errors.New("no member of the ring is reachable")
	var first, last []ring.Member // an impaired member may accept the request, and then fail to carry it out
	for _, m := range conf.New.Members {
		if r.core.Peers.Impaired(m.ID) {
			last = append(last, m)
		} else {
			first = append(first, m)
		}
	}
	for _, m := range append(first, last...) {
		if m.ID == r.core.ID || !r.core.Peers.Alive(m.ID.Node()) {
			continue
		}
		var reply []byte
		ctx, cancel := context.WithTimeout(r.core.Context(), progressTimeout)
		e := r.core.Mesh.Call(ctx, m.ID.Node(), core.CallChangeRing, req, &reply)
		cancel()
		if e == nil {
			return string(reply), nil
		}
		err = fmt.Errorf("request to %q: %w", m.Name, e)
	}
	return "", err
}
