package server

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// maxIntervalSeconds bounds the interval of a reported schedule to a year.
const maxIntervalSeconds = 366 * 24 * 3600

// scheduleRegistry is an Admin that tracks who saves snapshots periodically.
type scheduleRegistry interface {
	ReportSnapshotSchedule(ctx context.Context, s ringadmin.SnapshotSchedule) error
	ForgetSnapshotSchedule(ctx context.Context, name, target string) error
}

// reportSchedule handles PUT /v1/snapshot/schedule.
func (h *Handler) reportSchedule(w http.ResponseWriter, r *http.Request) error {
	var s ringadmin.SnapshotSchedule
	if err := strictJSON.read(w, r, &s); err != nil {
		return err
	}
	if s.IntervalSeconds < 1 || s.IntervalSeconds > maxIntervalSeconds {
		return backend.Errorf(backend.Invalid, "", "interval_seconds is %v; expected 1 to %d", s.IntervalSeconds, maxIntervalSeconds)
	}
	return h.changeSchedule(w, r, s.Name, func(in scheduleRegistry) error { return in.ReportSnapshotSchedule(r.Context(), s) })
}

// forgetSchedule handles DELETE /v1/snapshot/schedule.
func (h *Handler) forgetSchedule(w http.ResponseWriter, r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	return h.changeSchedule(w, r, q.Get("name"), func(in scheduleRegistry) error {
		return in.ForgetSnapshotSchedule(r.Context(), q.Get("name"), q.Get("target"))
	})
}

func (h *Handler) changeSchedule(w http.ResponseWriter, r *http.Request, name string, change func(scheduleRegistry) error) error {
	registry, ok := h.cfg.Admin.(scheduleRegistry)
	switch {
	case !ok:
		return backend.Errorf(backend.Invalid, "", "this agent does not track snapshot schedules")
	case name == "":
		return backend.Errorf(backend.Invalid, "", "name is empty; give the name of the machine that saves the snapshots")
	}
	callerOf(r.Context()).recordChange(acl.WithoutSecrets(name))
	if err := change(registry); err != nil {
		return wire.ClassifyError(err, "", true)
	}
	return writeJSON(w, r, http.StatusOK, true)
}

// scheduleStates is an Admin that keeps state in the ring for commands that save snapshots periodically.
type scheduleStates interface {
	SnapshotScheduleState(ctx context.Context, name string) (*backend.Entry, error)
	SwapSnapshotScheduleState(ctx context.Context, name string, state []byte, index uint64) error
}

// scheduleStatesOf returns the states, and the name of the one that a request selects.
func (h *Handler) scheduleStatesOf(r *http.Request) (_ scheduleStates, name string, _ error) {
	states, ok := h.cfg.Admin.(scheduleStates)
	if !ok {
		return nil, "", backend.Errorf(backend.Invalid, "", "this agent does not track snapshot schedules")
	}
	q, err := wire.ParseQuery(r)
	if err != nil {
		return nil, "", err
	}
	return states, q.Get("name"), nil
}

// scheduleState handles GET /v1/snapshot/schedule/state.
func (h *Handler) scheduleState(w http.ResponseWriter, r *http.Request) error {
	states, name, err := h.scheduleStatesOf(r)
	if err != nil {
		return err
	}
	e, err := states.SnapshotScheduleState(r.Context(), name)
	if err != nil {
		return wire.ClassifyError(err, "", false)
	}
	var state wire.ScheduleState
	if e != nil {
		state = wire.ScheduleState{Index: e.ModifyIndex, State: e.Value}
	}
	return writeJSON(w, r, http.StatusOK, state)
}

// swapScheduleState handles PUT /v1/snapshot/schedule/state.
func (h *Handler) swapScheduleState(w http.ResponseWriter, r *http.Request) error {
	states, name, err := h.scheduleStatesOf(r)
	if err != nil {
		return err
	}
	var next wire.ScheduleState
	if err := strictJSON.read(w, r, &next); err != nil {
		return err
	}
	if err := states.SwapSnapshotScheduleState(r.Context(), name, next.State, next.Index); err != nil {
		return wire.ClassifyError(err, "", true)
	}
	return writeJSON(w, r, http.StatusOK, true)
}
