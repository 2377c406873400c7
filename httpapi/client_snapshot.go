package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// SnapshotQuery selects the contents of a snapshot. The zero value selects everything in the ring. That
// includes the ACL tokens, and therefore requires the permission to manage them.
type SnapshotQuery struct {
	// Part restricts the snapshot to the keys that begin with Prefix.
	Part   bool
	Prefix string
	// All adds data that is meant for inspection and is not restored: indexes, lock holders, and the keys
	// that are deleted with their session.
	All bool
}

// Snapshot returns a point-in-time snapshot from /v1/snapshot. The snapshot is complete only if it ends as
// its format requires, which chord-plugin snapshot inspect verifies. An agent or ring that does not support
// snapshots yet yields an Invalid error. The caller must close the reader, and ctx bounds the whole
// transfer.
func (c *Client) Snapshot(ctx context.Context, q SnapshotQuery) (io.ReadCloser, error) {
	query := url.Values{}
	if q.Part {
		query.Set("prefix", q.Prefix)
	}
	if q.All {
		query.Set("all", "")
	}
	resp, err := c.stream(ctx, call{method: http.MethodGet, path: "/v1/snapshot", query: query, longRunning: true})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// RestoreRequest describes a restore, which replaces the contents of a ring.
type RestoreRequest struct {
	// Snapshot is read to its end. If it is nil, the restore leaves an empty ring, which ends an
	// interrupted restore.
	Snapshot io.Reader
	// Replace deletes the existing keys. Without it, restoring into a ring with keys is an Invalid error.
	Replace bool
	// Tokens also restores the ACL tokens, policies and roles. Existing tokens are kept, but policies and roles
	// are replaced by their saved versions; see Restored.Warnings. Without Tokens, restoring the keys of a ring with
	// ACLs into one without is an Invalid error.
	Tokens bool
	// TakeOver is like Tokens, but also deletes and reverts the ring's own tokens, policies and roles, so that they equal
	// the saved ones. It spares the caller's token and the agent's initial one, unless the saved ring has revoked them.
	TakeOver bool
	// IgnoreSpace restores although the agent estimates that the snapshot does not fit on the members' disks.
	IgnoreSpace bool
}

// Restore replaces the contents of the ring with a snapshot, using PUT /v1/snapshot. The ring serves no
// keys until the restore is complete; see ringadmin.Restorer.
func (c *Client) Restore(ctx context.Context, req RestoreRequest) (*Restored, error) {
	spec := call{method: http.MethodPut, path: "/v1/snapshot", query: url.Values{}, longRunning: true, advice: "see chord-plugin status, and restore again", stream: req.Snapshot}
	req.Tokens = req.Tokens || req.TakeOver
	flags := map[string]bool{
		"replace": req.Replace, "take-over": req.TakeOver, "tokens": req.Tokens, "report": req.Tokens, "keys-only": !req.Tokens,
		"abandon": req.Snapshot == nil, "ignore-space": req.IgnoreSpace,
	}
	for name, given := range flags {
		if given {
			spec.query.Set(name, "")
		}
	}
	resp, err := c.stream(ctx, spec)
	if err != nil {
		return nil, err
	}
	done := &Restored{missed: resp.header.Get(wire.HeaderMissedMembers)}
	done.Keys, err = strconv.Atoi(resp.header.Get(wire.HeaderKeys))
	if err == nil {
		done.Tokens, err = strconv.Atoi(resp.header.Get(wire.HeaderTokens))
	}
	if err == nil && req.Tokens {
		var report wire.RestoreReport
		err = json.NewDecoder(io.LimitReader(resp, c.maxResponse)).Decode(&report)
		done.warnings = strings.Join(report.Warnings, "\n")
	}
	if err = errors.Join(err, resp.Close()); err != nil {
		return nil, spec.unknownOutcome("the response of "+c.base.Host+" cannot be read", err)
	}
	return done, nil
}

// ReportSnapshotSchedule tells the ring that the caller saves snapshots periodically, and with what result. The
// ring reports a problem if they become overdue. It sets Command, Since and Overdue itself.
func (c *Client) ReportSnapshotSchedule(ctx context.Context, s ringadmin.SnapshotSchedule) error {
	_, err := c.sendJSON(ctx, &call{method: http.MethodPut, path: "/v1/snapshot/schedule", advice: "see chord-plugin status"}, s)
	return err
}

// ForgetSnapshotSchedule makes the ring stop expecting the snapshots with a name and, unless it is empty, a target.
func (c *Client) ForgetSnapshotSchedule(ctx context.Context, name, target string) error {
	_, err := c.do(ctx, call{method: http.MethodDelete, path: "/v1/snapshot/schedule", query: url.Values{"name": {name}, "target": {target}}, advice: "see chord-plugin status"})
	return err
}

// SnapshotScheduleState returns a state that the ring keeps for chord-plugin snapshot save -every, or nil if it has
// none.
func (c *Client) SnapshotScheduleState(ctx context.Context, name string) (*backend.Entry, error) {
	var got wire.ScheduleState
	spec := call{method: http.MethodGet, path: "/v1/snapshot/schedule/state", query: url.Values{"name": {name}}}
	err := c.fetchJSON(ctx, spec, &got)
	if err != nil || got.Index == 0 {
		return nil, err
	}
	return &backend.Entry{Value: got.State, ModifyIndex: got.Index}, nil
}

// SwapSnapshotScheduleState replaces such a state if its modify index is index, where 0 means that it has none.
func (c *Client) SwapSnapshotScheduleState(ctx context.Context, name string, state []byte, index uint64) error {
	spec := &call{method: http.MethodPut, path: "/v1/snapshot/schedule/state", query: url.Values{"name": {name}}}
	spec.advice = "read it again"
	_, err := c.sendJSON(ctx, spec, wire.ScheduleState{Index: index, State: state})
	return err
}

// responseStream is the body of a response that may be long.
type responseStream struct {
	io.ReadCloser
	header http.Header
	end    func()
}

func (s *responseStream) Close() error {
	err := s.ReadCloser.Close()
	s.end()
	return err
}

// stream performs a call whose request or response body is streamed.
func (c *Client) stream(ctx context.Context, spec call) (*responseStream, error) {
	if !c.begin() {
		return nil, c.closedError("")
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.ctx, cancel)
	end := func() {
		stop()
		cancel()
		c.calls.Done()
	}
	resp, err := c.request(ctx, spec, 0)
	if err == nil && resp.StatusCode == http.StatusOK {
		return &responseStream{resp.Body, resp.Header, end}, nil
	}
	defer end()
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, readErr := io.ReadAll(io.LimitReader(resp.Body, wire.MaxDocument))
	if readErr != nil {
		return nil, c.transportError(ctx, spec, true, readErr)
	}
	failed := c.responseError(spec, &reply{status: resp.StatusCode, header: resp.Header, body: text})
	return nil, backend.WithContextError(ctx, failed)
}

// Restored reports the numbers of keys and tokens that were restored.
type Restored struct {
	Keys, Tokens int
	// missed is the value of wire.HeaderMissedMembers. A slice would make Restored incomparable.
	missed string
	// warnings has one warning per line.
	warnings string
}

// Warnings describes, for people, each permission that a token has gained, what callers without a token may
// do, and the tokens, policies and roles that were not restored as saved.
func (r *Restored) Warnings() []string {
	return strings.FieldsFunc(r.warnings, func(c rune) bool { return c == '\n' })
}

// MissedMembers returns the names of the members that were down during the restore.
func (r *Restored) MissedMembers() (names []string) {
	for name := range strings.FieldsSeq(r.missed) {
		if plain, err := url.PathUnescape(name); err == nil {
			name = plain
		}
		names = append(names, name)
	}
	return names
}
